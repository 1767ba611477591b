// Package backup writes and reads backups of a Set.
//
// A backup consists of a heading and a snapshot of the Set's whole state at one moment. A restore
// never replaces the state of the running Set; it merges by maximum. Each key advances to the
// highest number that may have been issued when the backup was made, and every counter then gains a
// restore margin for the numbers issued since. A backup therefore cannot lower a counter, however
// old it is.
package backup
