// Package raftnet is the Raft transport over TCP between the StoreSvrs of one Set.
//
// Each side of a connection first sends a preamble that identifies it (preamble.go). The accepting
// node verifies the caller's identity by calling back to that member's known address (caller.go).
package raftnet
