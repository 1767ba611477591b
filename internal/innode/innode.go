// Package innode marks the SDK client that a node dials for itself, without an option that applications could use.
package innode

import "context"

type key struct{}

// Mark returns a context with which client.Dial starts a node's own client.
func Mark(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Marked reports whether ctx comes from Mark.
func Marked(ctx context.Context) bool { return ctx.Value(key{}) != nil }
