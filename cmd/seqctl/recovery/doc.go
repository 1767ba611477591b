// Package recovery implements seqctl's disaster recovery commands: backup, verify, restore and
// reopen. The last two advance counters past any number that stale data may not know of.
package recovery
