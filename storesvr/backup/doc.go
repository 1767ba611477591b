// Package backup writes and reads backups of a Set.
//
// A backup is a header line followed by a snapshot of the Set's whole state.
//
// A restore never lowers a counter, however old the backup is. It advances each key to the highest
// number that may have been issued when the backup was made. It then adds a safety margin (the
// restore margin) for the numbers issued since.
package backup
