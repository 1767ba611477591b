// Package client is the Go SDK for seqsvr. It allocates and reads per-key sequence numbers.
//
//	c, err := client.Dial(ctx, []string{"127.0.0.1:7100"})
//	r, err := c.Alloc(ctx, client.UID(42))
//	// r.First is the new number; r.Prev is the one before it
//
// # Guarantees
//
//   - Numbers are unique and ordered. Each number is issued once, and a call that starts after
//     another has returned gets a higher number for the same key. The requests of one AllocMany for
//     the same key are numbered in request order, also through retries and failover.
//   - Numbers are contiguous. Prev is First-1, and was issued unless Discontinuity is set. Gaps
//     lists a key's past gaps.
//   - The client follows a key to its new owner. Planned operations (drain, restart, upgrade,
//     rebalancing) fail no calls, although they delay some by milliseconds.
//   - A KeyWatch or WatchKeys pushes the latest numbers of many keys, and also follows owner changes.
//   - A call ends by its context's deadline or, if there is none, within the time set by WithBudget.
//     That time includes all attempts and back-offs.
//   - A call is retried only if the retry cannot issue a second number: either the first attempt
//     was certainly not executed, or the call has a request ID. A machine loss also loses that
//     machine's deduplication cache; see Result.Repeated.
//   - Concurrent calls to a node share RPCs with no added delay: calls that queue while a batch is
//     in flight form the next batch. Arrival order is preserved, and a large AllocMany is split so
//     that it does not block other calls.
//   - While a Set is overloaded, calls wait in the client, and fail with Busy, unsent, if they would be
//     answered too late. A slow disk or network is no overload, and never causes such a failure.
//   - A Set that has served nothing for 5 s is down. A call that also has keys of other Sets then
//     fails its keys at once with Unavailable, unless its deadline is longer than DefaultBudget.
//   - Close rejects new calls and waits for the calls in flight.
//
// # Errors
//
// Test the kind with errors.Is(err, client.ErrBusy) and so on. Use errors.As with *Error to get the
// key and the node. With every kind except UnknownResult, nothing was allocated. The kinds marked
// "retried" are returned only if they persist until the deadline.
//
//	InvalidArgument  the call is invalid                 correct it; never retried
//	Exhausted        the key has reached 2^63-1          use another key; never retried
//	Unauthorized     the credentials do not allow it     check them; never retried
//	UnknownResult    sent but not answered: a number     read Current, or use
//	                 may have been issued and lost       WithRequestID and retry
//	RequestIDExpired the caller passed on a generated    use IDs of your own; never
//	                 ID that the stores have evicted     retried
//	NotOwner         the owner was not found             retried
//	StaleEpoch       the owner was just replaced         retried
//	LeaseExpired     the owner cannot reach the stores   retried
//	NotReady         the owner is waiting for the        retried
//	                 stores, or there is no owner yet
//	Busy             overload, or a limit was reached    retried; reduce concurrency
//	Unavailable      the node is unreachable, or the     retried
//	                 client is closed (ErrClosed)
//
// An UnknownResult also matches ErrRequestIDExpired if no retry can resolve it.
//
// If a key changes owner while a call hangs on the old owner, the client does not wait for the
// deadline. After half a second it retries the call on the new owner if the call is idempotent, and
// otherwise fails it with UnknownResult.
//
// When the context ends, the error wraps the context's error. Its kind is UnknownResult if the call
// was in flight, and otherwise the kind of the last failed attempt.
//
// # Tests
//
// Package clienttest provides an in-memory cluster for testing code that uses real clients.
//
// # Limitations
//
// The client does not cache numbers or prefetch them. Every number is the owner's
// answer to the call that returns it.
package client
