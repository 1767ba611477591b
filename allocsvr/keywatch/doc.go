// Package keywatch is a node's index of watched keys. Changes wake the watchers of their keys, and an
// idle key costs only memory.
//
// The index learns a key's value in two ways. Reached gives it a number that was issued. Invalidate tells it
// that a key may have changed unseen or left the node, and each of its watchers then reads it again.
// The index's owner must call one of them after every change; allocsvr/issue/watch_monitor.go lists
// the cases.
//
// Guarantees:
//   - A watcher joins the index before its key is read, so it sees every change in the read or after it.
//     Its first value comes from that read.
//   - A watcher is sent only values above the last one that it was sent.
//   - Reached never waits for a subscriber and allocates no memory. A subscription keeps one value for each
//     key, however slow its subscriber is.
//   - Reads from the stores pass the throttle of bulk work, and subscriptions take turns (reader.go).
//   - A stream of an exact space can continue on another node without reads (position.go, resume.go).
//
// Locks are taken in the order shard, subscription, reader.
package keywatch
