package admission

import "context"

// Origin describes the caller for whom a node forwards keys through its SDK client.
type Origin struct {
	// Node counts the waits and refusals.
	Node *Node
	// User and Guessed are as in Work.
	User    string
	Guessed bool
}

type originKey struct{}

// WithOrigin marks the calls that use the returned context as forwarded.
func WithOrigin(ctx context.Context, o Origin) context.Context {
	return context.WithValue(ctx, originKey{}, o)
}

// OriginOf returns the Origin of a forwarded call.
func OriginOf(ctx context.Context) (o Origin, forwarded bool) {
	o, forwarded = ctx.Value(originKey{}).(Origin)
	return o, forwarded
}
