// Package durable provides the storage of a Raft node: its log and vote, snapshots, key state and
// identity. The storage is on disk, or in memory for simulations.
package durable
