// Package backups implements seqctl's commands backup, verify, restore and reopen. The last two add the restore
// margin to counters, so that numbers missing from stale data are not issued again.
package backups
