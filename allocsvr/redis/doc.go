// Package redis serves the Redis protocol on an AllocSvr: INCR and INCRBY allocate, and GET and
// MGET read. docs/reference/redis.md lists all commands and their differences from Redis. A new
// command needs an entry on that page, in the table in commands.go, and in the authorization table
// of package access.
//
// INCRBY key n allocates n consecutive numbers and, like Redis, returns the last one. Database 0
// accepts both uids and names (keys.go). Command handlers only decode and encode. Package dispatch
// admits, runs and forwards the requests.
//
// Handlers work on a client and are independent of its connection, which is served in one of two
// ways:
//
//   - A few event loops, each a goroutine with its own epoll instance, serve all plain sockets
//     (loop_linux.go). A loop reads once from a ready connection, runs the commands, and writes the
//     replies once. A command that does not block runs on the loop and allocates no memory. If a
//     command must wait for the stores or another node, a separate goroutine waits for it, and the
//     loop then resumes with the connection's later commands.
//   - Other connections, such as TLS connections and all connections on systems without epoll, have
//     one goroutine each (stream.go).
//
// Either way, a connection takes all the input that has arrived before it runs a command. Consecutive
// allocations run as one batch, so that keys that need the stores share a commit, and keys of other
// nodes are forwarded in one call. Commands that arrive meanwhile form the next batch.
//
// Guarantees:
//
//   - Whatever a peer sends, its connection buffers no more input than the limits in parser.go
//     allow, and no more than unsentMax bytes of replies plus those of one command. A transaction
//     counts as one command. The server stops reading from a peer that does not read its replies.
//   - Before the server closes a connection for invalid or oversized input, it sends the reason,
//     and reads and discards a bounded amount of remaining input (loop.closeGracefully).
//   - A connection's commands are answered in order, and its commands on one key run in order.
//   - An event loop blocks only in epoll_wait.
//   - Stop answers the commands that are in flight.
//   - A transaction runs nothing if any of its commands was rejected (client.go).
//
// The protocol has no request IDs and cannot report gaps, so a client that retries an INCR after a
// lost connection may skip a number. The gRPC service supports both.
package redis
