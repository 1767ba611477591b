// Package frames implements the frames protocol ("lean frames"), the binary protocol between the
// SDK and an AllocSvr. It contains the wire format and both ends of a connection.
// docs/reference/frames.md specifies the format for clients in other languages.
//
// Client is the client end. Service serves the connections that began with Preface.
//
// Guarantees:
//   - No call is sent before the handshake, so a server that does not speak the protocol executes
//     nothing.
//   - A waiting call blocks no other. An incremental Alloc is parked without a goroutine, and one
//     writer sends all replies that are ready. Before any other call waits, a new goroutine takes
//     over reading. At most 1024 calls per connection wait; at that limit the server stops reading.
//     An unread stream blocks only itself.
//   - A caller never blocks on a write to the peer. A call's outcome is delivered once, after any
//     partial replies. The errors status.NotSent and status.Failure mean that the call was not
//     executed; after any other error, it may have been.
//
// Invariants:
//   - An invalid frame is a *MalformedError and ends the connection. There is no attempt to
//     resynchronize.
//   - A body's length is checked against a limit, and memory is reserved for it, before it is
//     allocated. An oversized body is skipped, and fails only its own request.
//   - The messages are those of proto/, in protobuf encoding. The hot-path messages have a
//     hand-written codec that allocates only what the keys need. It is tested against the generated
//     codec, and falls back to it for rare fields.
package frames
