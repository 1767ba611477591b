// Package frames implements the frames protocol ("lean frames"), the binary protocol between the
// SDK and an AllocSvr. It contains the wire format and both ends of a connection.
// PROTOCOL.md specifies the format for clients in other languages.
//
// Client is the client end. Service is the server end, for connections that begin with Preface.
//
// Guarantees:
//   - No call is sent before the handshake, so a server that does not speak the protocol executes
//     nothing.
//   - A blocked call or an unread stream does not delay other calls. An incremental Alloc waits
//     without a goroutine. Before any other call blocks, a new goroutine takes over reading the
//     connection. The server stops reading only when 1024 calls on the connection are blocked.
//   - One writer sends all replies that are ready. A caller never blocks on a write to the peer.
//   - A call's outcome is delivered once, after any partial replies. The errors status.NotSent and
//     status.Failure mean that the call was not executed; after any other error, it may have been.
//
// Invariants:
//   - An invalid frame is a *MalformedError and ends the connection. There is no attempt to
//     resynchronize.
//   - Before the reader allocates a frame body, it checks the length against a limit and reserves
//     the memory. An oversized body is skipped, and fails only its own request.
//   - The messages are those of proto/, in protobuf encoding.
package frames
