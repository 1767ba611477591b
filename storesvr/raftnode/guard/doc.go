// Package guard wraps the log, snapshot store and transport of hashicorp/raft, to handle the cases
// that the library assumes never happen: a disk that fails (guard.go) or hangs (slowdisk.go), a
// voter that has forgotten its acknowledgments (newcomer.go), an implausibly high term
// (maxterm.go), and a snapshot that arrives out of order (snapshots.go, fitlog.go).
package guard
