package access

import "context"

type loginKey struct{}

// WithLogin returns a context that carries a login and the identity of its caller.
func WithLogin(ctx context.Context, l *Login) context.Context {
	if l == nil {
		return ctx
	}
	return context.WithValue(With(ctx, l.Caller()), loginKey{}, l)
}

// LoginOf returns the login of a context. It returns nil for an in-process call, which may do
// everything.
func LoginOf(ctx context.Context) *Login {
	l, _ := ctx.Value(loginKey{}).(*Login)
	return l
}

type tokenKey struct{}

// WithToken returns a context whose outgoing calls present the given token.
func WithToken(ctx context.Context, token string) context.Context {
	if token == "" {
		return ctx
	}
	return context.WithValue(ctx, tokenKey{}, token)
}

// TokenOf returns the token that calls made with ctx should present, or "" if there is none.
func TokenOf(ctx context.Context) string {
	t, _ := ctx.Value(tokenKey{}).(string)
	return t
}

type watcherKey struct{}

// WithWatcher returns the context of a watch that a node forwards for a user. The keys then count against
// that user's limit at their owners.
func WithWatcher(ctx context.Context, user string) context.Context {
	return context.WithValue(ctx, watcherKey{}, user)
}

// WatcherOf returns the user of WithWatcher, or "".
func WatcherOf(ctx context.Context) string {
	user, _ := ctx.Value(watcherKey{}).(string)
	return user
}
