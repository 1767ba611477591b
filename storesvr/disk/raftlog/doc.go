// Package raftlog stores Raft's log, vote and term in raft-boltdb, and detects corruption.
//
// raft-boltdb trusts its file. This wrapper adds a checksum to each entry (entry.go) and
// a head record that lists which entries must exist (loghead.go). It also refuses to
// truncate committed entries.
package raftlog
