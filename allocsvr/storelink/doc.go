// Package storelink is an AllocSvr's way to its StoreSvr group: the session with its lease,
// and the queue of operations.
//
// A Session registers or resumes, keeps the lease, and receives what the leader decides
// (Handler). session.go is what others call of it: is the lease alive, carry out this batch.
// machine.go decides, as a pure state machine: events in, actions out; loop.go carries them out.
//
// Guarantees of a Session:
//   - The lease's deadline is the send time of an acknowledged heartbeat + TTL −
//     margin, the send time being read before the heartbeat leaves. Nothing
//     else ever moves it forward; losing the session sets it to 0.
//   - An identity (session, incarnation) is used only after the Handler has
//     persisted it (Handler.Welcomed returned).
//   - A broken stream does not cost a section: the next store is tried at once,
//     and the session resumed. Only the leader's word ends a session.
//   - Messages of a stream that was given up are not looked at.
//
// A Queue collects operations into batches, sends them (sender.go, batch.go), and hands each
// operation its result. Guarantees:
//   - Reservations may have several batches in flight, since their order does not
//     matter. A batch with a release is sent only after all earlier batches have been
//     applied or fenced off, and no batch follows before it has been applied.
//   - A batch whose outcome is unknown is repeated under a higher sequence number,
//     and the fence refuses the late original.
//   - An item is asked what it wants when its batch is formed, each time anew,
//     so that a retry never carries a stale intent (Item.Fill).
//   - Each accepted item is settled exactly once (Item.Done), at the latest when
//     the queue closes.
//   - The queue is bounded. What does not fit is refused with ErrFull and is
//     the submitter's to answer; only hand-backs are always taken, since the
//     number of keys held already bounds them.
//
// A cold caller's item is sent at once; the leader combines batches. Prefetches are
// collected for up to QueueConfig.PrefetchDelay or PrefetchKeys first, or until one of
// them is in a Hurry: nobody waits for them yet, and 1000 keys in one Raft entry cost
// little more than one. Sent as they come, 2000 a second took two thirds of the rate of
// callers who share the processors with the StoreSvrs.
//
// The package does not know what the operations mean, what a section holds, or who owns what.
package storelink
