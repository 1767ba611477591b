// Package rpc wraps Kitex. It provides the server that every process runs on its RPC port, and the
// clients that dial it.
//
// One port serves both standard gRPC, for clients in any language, and the SDK's frames protocol
// (package frames). The server uses plain Go connections instead of netpoll, which reads ahead of
// its handlers without limit and can buffer hundreds of megabytes behind one blocked handler. A
// connection may use only the memory that limit.go allows.
//
// Guarantees:
//   - An oversized message is rejected as soon as its length is read, before memory is allocated
//     for it. Garbage, truncated frames and unknown methods fail only their connection or call,
//     never the process.
//   - Idle connections cannot lock other clients out (package connlimit), and floods of HTTP/2 frames
//     are cut off before Kitex sees them (flood.go).
//   - Stop loses no call that has reached a handler. Clients are told to disconnect (GOAWAY in
//     gRPC, End in frames), calls in flight are answered, and streams are canceled.
//   - A client's Error shows whether the call was certainly not executed (NotSent), was rejected by
//     the server (Answered), or has an unknown outcome (neither).
//
// The package does no retries, load balancing or service discovery. Those are left to the SDK
// (package client) and to the AllocSvr and StoreSvr.
package rpc
