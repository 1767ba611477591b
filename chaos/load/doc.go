// Package load drives a service with many clients and records what they observe. Package
// chaos/check verifies the result.
//
// The service is reached only through Target, and all waiting uses timers and contexts, so the same
// drivers run against real processes and inside a simulation. The seed determines which calls each
// client makes, but not how the calls interleave.
//
// Run does not retry a failed call. When it resends a request, it records a separate operation with
// the same request ID.
package load

import (
	"context"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// Request asks for N consecutive numbers of a key, "SPACE/TEXT".
type Request struct {
	Key string
	N   uint32
	// ID makes the request idempotent. The zero value means no ID.
	ID history.RequestID
}

// Target is one client's connection to the service under test. Its methods fill in only the result
// fields of history.Op, such as Outcome, Err and First.
type Target interface {
	Alloc(context.Context, Request) history.Op
	// AllocMany and Current return results in request order.
	AllocMany(context.Context, []Request) []history.Op
	Current(context.Context, []string) []history.Op
	// Gaps returns the recorded gaps of a key.
	Gaps(context.Context, string) ([]history.Gap, error)
}
