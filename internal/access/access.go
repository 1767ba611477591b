// Package access implements authentication and authorization. It does no I/O: each listener
// collects the caller's credentials and asks this package what the caller may do.
package access

import "context"

// Caller is the proven identity of the peer of a connection. The zero value is an unauthenticated
// caller.
type Caller struct {
	// Node is the name of a node of this cluster, proven by its certificate. A pool's certificate
	// proves no particular member, and gives *@POOL.
	Node string
	// User is the name of a user, proven by a token, a password or a certificate.
	User string
	// TLS is true if the connection uses TLS, so that the caller could have presented a
	// certificate.
	TLS bool
	// Addr is the caller's network address. It is used only for display.
	Addr string
}

type callerKey struct{}

// With returns a context that carries the caller c.
func With(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// From returns the caller of a context, or the zero Caller if there is none.
func From(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
