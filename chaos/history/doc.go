// Package history records what the clients of a cluster observed: every operation with its call
// time, return time and result, the faults injected meanwhile, and the gaps read at the end.
// Package chaos/check verifies a history.
//
// A Recorder takes timestamps from one strictly increasing clock. If one operation returned before
// another was called, anywhere in the process, its timestamp is smaller. This also holds in
// simulated time, where many events share an instant. An operation that never returned has the
// outcome Unknown.
//
// Saving and loading preserve a history exactly. A file that is truncated, corrupt or of another
// version is rejected with the number of the offending line.
package history
