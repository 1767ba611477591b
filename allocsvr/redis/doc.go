// Package redis serves the Redis protocol on an AllocSvr: INCR and INCRBY allocate, and GET and
// MGET read. COMMANDS.md lists all commands and their replies. A new command needs an entry in that
// file, in the table in commands.go, and in the authorization table of package access. If it differs
// from Redis, it also belongs in docs/reference/redis.md.
//
// INCRBY key n allocates n consecutive numbers and, like Redis, returns the last one. Database 0
// accepts both uids and names (keys.go). Command handlers only decode and encode. Package dispatch
// admits, runs and forwards the requests.
//
// Each connection has a goroutine (stream.go), with or without TLS. It takes all the input that has
// arrived, runs the commands, and writes the replies once. A command that is served from memory
// allocates none. Consecutive allocations run as one batch, so that keys that need the stores share a
// commit, and keys of other nodes are forwarded in one call. Commands that arrive meanwhile form the
// next batch.
//
// Guarantees:
//
//   - Whatever a peer sends, its connection buffers no more input than the limits in parser.go
//     allow, and no more than unsentMax bytes of replies plus those of one command. A transaction
//     counts as one command. The server stops reading from a peer that does not read its replies.
//   - Before the server closes a connection for invalid or oversized input, it sends the reason,
//     and reads and discards a bounded amount of remaining input (stream.closeGracefully).
//   - A connection's commands are answered in order, and its commands on one key run in order.
//   - Stop answers the commands that are in flight.
//   - A transaction runs nothing if any of its commands was rejected (client.go).
//
// The protocol has no request IDs and cannot report gaps, so a client that retries an INCR after a
// lost connection may skip a number. The gRPC service supports both.
package redis
