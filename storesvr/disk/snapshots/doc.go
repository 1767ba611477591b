// Package snapshots defines the stream format in which a store's state is transferred and backed up
// (snapshot.go), and adds checksums to Raft's snapshot directory (snapshots.go).
package snapshots
