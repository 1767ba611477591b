// Package frames is lean frames: what the SDK and an AllocSvr say to each other. It
// has the form, and both ends of a connection. docs/reference/frames.md describes the form for
// clients in any language.
//
// Client is the one end; Service has the other for a server's connections that began
// with Preface.
//
// Guarantees:
//   - Nothing of a call is sent before the server has greeted, so one that does not
//     know lean frames has executed nothing.
//   - A call that waits holds up no other. An incremental Alloc is parked without a
//     goroutine, and one writer sends all replies that are ready. Before any other call
//     waits, another goroutine reads on. At most 1024 of a connection wait; then nothing of it is read. A stream
//     whose messages are not taken holds up only itself.
//   - Who calls never waits for the peer to take what is written. The outcome of a
//     call is told once, after any partial replies, and says whether it was surely not executed (status.NotSent,
//     status.Failure); any other error says nothing of that.
//
// Invariants:
//   - A frame that breaks the rules is a *MalformedError, and the connection is lost
//     after it: nobody guesses where the next frame begins.
//   - A body's length is checked against a limit, and room is asked for, before
//     memory is taken. A body that is refused for its size is skipped, and costs
//     its request only.
//   - The messages are those of proto/ in protobuf's encoding. The four hot ones have
//     a codec by hand, which allocates no more than the keys need; the generated one
//     is its oracle, and takes over for the rare fields.
package frames
