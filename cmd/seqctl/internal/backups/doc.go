// Package backups implements seqctl's disaster recovery commands: backup, verify, restore and
// reopen. Restoring and reopening add a safety margin to all counters, so that numbers missing from
// stale data are not issued again.
package backups
