package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/clock/monotonic"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Guard authorizes the callers on all ports of one node. Until it has received the current user
// list from the stores, it rejects callers with a retryable error. A nil Guard allows everything.
type Guard struct {
	// Starting, if not nil, is closed when the node has started. Until then, Await blocks callers.
	// Set this field before the node opens its ports.
	Starting <-chan struct{}
	// Closed, if not nil, reports whether the node's Set is closed. Set this field like Starting.
	Closed func() bool

	index atomic.Pointer[userIndex]

	mu      sync.Mutex
	holds   map[*hold]struct{}
	changed *notify.Signal
}

type userIndex struct {
	source  source
	users   Users
	key     TokenHash
	byToken map[TokenHash]*member
	byName  map[string]*member
}

type source uint8

const (
	missing source = iota
	// recalled marks a user list loaded from disk, which may be out of date.
	recalled
	// confirmed marks a user list that the stores have supplied since the node started.
	confirmed
)

type member struct {
	User
	limiter rateLimiter
}

// NewGuard returns a Guard that has no user list yet.
func NewGuard() *Guard {
	g := &Guard{holds: map[*hold]struct{}{}, changed: notify.NewSignal()}
	g.index.Store(&userIndex{})
	return g
}

// Users returns the user list that the node currently enforces.
func (g *Guard) Users() Users { return g.index.Load().users }

// NextVersion returns the lowest version of the user list that the node does not enforce yet, or 0 for a nil Guard.
func (g *Guard) NextVersion() uint64 {
	if g == nil {
		return 0
	}
	return g.index.Load().users.Version + 1
}

// Changed returns a channel that is closed the next time the user list is replaced.
func (g *Guard) Changed() <-chan struct{} { return g.changed.Wait() }

// Key returns the shared token with which this node authenticates to other nodes. It is "" while
// there are no users.
func (g *Guard) Key() string {
	if g == nil {
		return ""
	}
	return g.index.Load().users.Key
}

// Learn installs a user list received from the stores, and cancels the operations that the list no
// longer allows. It does nothing if the stores have already supplied the same or a newer version.
func (g *Guard) Learn(u Users) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if k := g.index.Load(); k.source != confirmed || u.Version > k.users.Version {
		g.replace(u, confirmed)
	}
}

// Replace installs a user list that is known to be current, even if its version is lower, as after
// a new bootstrap of the cluster.
func (g *Guard) Replace(u Users) { g.set(u, confirmed) }

// Recall installs a user list read from the node's disk. Because it may be out of date, it grants
// access only to diagnostics: status, routes and metrics.
func (g *Guard) Recall(u Users) { g.set(u, recalled) }

func (g *Guard) set(u Users, from source) {
	g.mu.Lock()
	defer g.mu.Unlock()
	k := g.index.Load()
	if was := &k.users; from != k.source || u.Version != was.Version || u.Key != was.Key || !slices.Equal(u.List, was.List) {
		g.replace(u, from)
	}
}

var errNotReady = &DeniedError{Code: seqpb.Code_CODE_NOT_READY, Text: "this node has not received the user list from the stores yet (seqsvr health on it says why)"}

// errUsersMayBeMissing is retryable, so that an application outlasts nodes that have started without their volumes.
var errUsersMayBeMissing = &DeniedError{Code: seqpb.Code_CODE_NOT_READY, Text: "the credentials match no user, but this Set is closed, so its user list may be empty or outdated"}

// Ready returns a retryable error until the stores have confirmed the user list.
func (g *Guard) Ready() error {
	if g != nil && g.index.Load().source != confirmed {
		return errNotReady
	}
	return nil
}

// awaitMax limits Await. It is below the clients' handshake timeouts, so that clients receive the
// node's error instead of timing out.
const awaitMax = 750 * time.Millisecond

// Await blocks a caller briefly while the node starts, so that a quick restart causes no errors.
func (g *Guard) Await(ctx context.Context) {
	if g == nil || g.Starting == nil || notify.Closed(g.Starting) {
		return
	}
	select {
	case <-g.Starting:
	case <-ctx.Done():
	case <-time.After(awaitMax):
	}
}

func (g *Guard) replace(u Users, from source) {
	old := g.index.Load()
	k := &userIndex{source: from, users: u, key: HashToken(u.Key), byToken: map[TokenHash]*member{}, byName: map[string]*member{}}
	for _, user := range u.List {
		m := old.byName[user.Name]
		if m == nil || m.User != user {
			m = &member{User: user}
		}
		k.byName[user.Name] = m
		if user.Token != (TokenHash{}) {
			k.byToken[user.Token] = m
		}
	}
	g.index.Store(k)
	g.changed.Give()
	for h := range g.holds {
		if err := h.allowed(); err != nil {
			h.end(err)
			delete(g.holds, h)
		}
	}
}

// HasUsers reports whether any user exists, which means that authentication is enabled.
func (g *Guard) HasUsers() bool { return g != nil && len(g.index.Load().users.List) > 0 }

// Login holds the credentials of a connection's peer. Its permissions follow the current user list,
// so a change also applies to open connections. A nil Login may do everything.
type Login struct {
	guard *Guard
	// caller is the identity known from the connection itself, such as its certificate.
	caller Caller
	token  TokenHash
	// ticket is the browser's login ticket, if the caller has logged in with one.
	ticket *ticket
	cached atomic.Pointer[identity]
}

// identity caches a login's user and role until the user list changes.
type identity struct {
	by     *userIndex
	caller Caller
	role   Role
	// user is nil if the caller is a node or if the cluster has no users.
	user *member
	// unknown is true if the caller presented credentials that match no user.
	unknown bool
}

// Login returns the login of a caller. The token is empty if the caller presented none.
func (g *Guard) Login(c Caller, token string) *Login {
	if g == nil {
		return nil
	}
	return &Login{guard: g, caller: c, token: HashToken(token)}
}

// WithToken returns a login for the same caller with the given token.
func (l *Login) WithToken(token string) *Login {
	if l == nil {
		return nil
	}
	return l.guard.Login(l.caller, token)
}

func (l *Login) resolve() *identity {
	k := l.guard.index.Load()
	if s := l.cached.Load(); s != nil && s.by == k {
		return s
	}
	s := &identity{by: k, caller: l.caller}
	switch m := l.member(k); {
	case k.source == missing:
	case len(k.users.List) == 0 && (!l.caller.TLS || l.caller.Node != "" || l.caller.User != ""):
		s.role = Node
	case l.caller.Node != "" || l.token != (TokenHash{}) && l.token == k.key:
		s.role, s.caller.Node = Node, cmp.Or(l.caller.Node, "a node")
	case m != nil:
		s.role, s.user, s.caller.User = m.Role, m, m.Name
	default:
		s.unknown = l.token != (TokenHash{}) || l.caller.User != ""
		s.caller.User = ""
	}
	l.cached.Store(s)
	return s
}

// member returns the user that the credentials identify. A token or a ticket overrides a certificate.
func (l *Login) member(k *userIndex) *member {
	switch {
	case l.token != (TokenHash{}):
		return k.byToken[l.token]
	case l.ticket != nil && k.users.accepts(l.ticket):
		return k.byName[l.ticket.user]
	case l.caller.User != "":
		return k.byName[l.caller.User]
	}
	return k.byName[Anonymous]
}

// Caller returns the authenticated identity of the login.
func (l *Login) Caller() Caller {
	if l == nil {
		return Caller{}
	}
	return l.resolve().caller
}

// IsNode reports whether the caller is a node of the cluster. In a cluster without users, callers
// do not have to prove that they are nodes.
func (l *Login) IsNode() bool { return l == nil || l.resolve().role == Node }

// User returns the name of the logged-in user, or "" for anonymous callers and nodes.
func (l *Login) User() string {
	if l == nil {
		return ""
	}
	if u := l.resolve().user; u != nil && u.Name != Anonymous {
		return u.Name
	}
	return ""
}

// Narrow reports whether the user may access only some keys. If so, the caller must check each key
// with Login.Key.
func (l *Login) Narrow() bool {
	if l == nil {
		return false
	}
	u := l.resolve().user
	return u != nil && u.restricted()
}

// May returns nil if the rule admits the caller, and a *DeniedError otherwise.
func (l *Login) May(r Rule) error {
	if l == nil {
		return nil
	}
	s := l.resolve()
	switch {
	case r.Role == Node:
		// TLS, if enabled, has already verified that the caller is a node. Without TLS, any caller
		// is accepted, so the node-to-node ports must be on a trusted network.
		return nil
	case r.Role == Open:
		return nil
	case s.by.source != confirmed && (r != Rule{Read, Any} || s.role < Read):
		return errNotReady
	case s.role >= r.Role && (r.Scope != Whole || s.user == nil || !s.user.restricted()):
		return nil
	case s.unknown && l.guard.Closed != nil && l.guard.Closed():
		return errUsersMayBeMissing
	case len(s.by.users.List) == 0:
		return &DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, NeedsLogin: true, Text: "there are no users yet, so this needs a certificate (seqctl certs client makes one)"}
	case s.unknown:
		return &DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, NeedsLogin: true, Text: "the credentials match no user: it may have been removed"}
	case s.role == Open:
		return &DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, NeedsLogin: true, Text: fmt.Sprintf("this needs a login with the role %v", r.Role)}
	case s.role >= r.Role:
		return denied("user %s is restricted to space %s, and this operation covers all spaces", s.user.Name, s.user.Space)
	}
	return denied("user %s has the role %v, and this needs %v", s.user.Name, s.role, r.Role)
}

// Key returns nil if the caller may use a key. For a numeric key (uid), name is empty, so a user
// who is restricted to a name prefix is rejected.
func (l *Login) Key(space string, name []byte) error {
	if l == nil {
		return nil
	}
	u := l.resolve().user
	if u == nil || !u.restricted() || u.mayUse(space) && len(name) >= len(u.Prefix) && string(name[:len(u.Prefix)]) == u.Prefix {
		return nil
	}
	return u.restrictionError()
}

// Spent returns the quota units that this node has charged to a rate-limited user.
func (g *Guard) Spent(user string) uint64 {
	if m := g.index.Load().byName[user]; m != nil {
		return m.limiter.spent.Load()
	}
	return 0
}

// Spend charges n quota units, or fails if the caller is over the rate.
func (l *Login) Spend(n uint64) error {
	if l == nil {
		return nil
	}
	u := l.resolve().user
	if u == nil || u.Rate == 0 || u.limiter.take(time.Now(), u.Rate, n) {
		return nil
	}
	return &DeniedError{Code: seqpb.Code_CODE_BUSY, Text: fmt.Sprintf("user %s is over the rate of %d per second: call less often", u.Name, u.Rate)}
}

func (u *member) restrictionError() error {
	if u.Prefix == "" {
		return denied("user %s is restricted to space %s", u.Name, u.Space)
	}
	return denied("user %s is restricted to names in space %s that begin with %q", u.Name, u.Space, u.Prefix)
}

// rateLimiter enforces a user's rate limit. Each call moves a timestamp (monotonic.UnixNano) forward
// by its cost, and calls are rejected while the timestamp is too far in the future.
type rateLimiter struct {
	until atomic.Int64
	spent atomic.Uint64
}

// A user may burst up to paceAhead's worth of the rate limit. One large call can lock the user out
// for at most paceMost.
const paceAhead, paceMost = time.Second, time.Minute

func (p *rateLimiter) take(now time.Time, rate uint32, n uint64) bool {
	lasts := int64(min(float64(n)/float64(rate)*float64(time.Second), float64(paceMost)))
	for {
		was, at := p.until.Load(), monotonic.UnixNano(now)
		if was-at >= int64(paceAhead) {
			return false
		}
		if p.until.CompareAndSwap(was, max(was, at)+lasts) {
			p.spent.Add(n)
			return true
		}
	}
}

// A hold represents a long-running operation, such as a stream, that is canceled when its caller
// loses permission.
type hold struct {
	allowed func() error
	end     context.CancelCauseFunc
}

// Hold returns a context that is canceled when the caller loses permission. The callback checks the
// permission after each change to the user list, and its error becomes the context's cause. The
// caller must call the returned cancel function.
func (l *Login) Hold(ctx context.Context, allowed func() error) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	if l == nil {
		return ctx, func() { end(nil) }
	}
	h := &hold{allowed: allowed, end: end}
	l.guard.mu.Lock()
	l.guard.holds[h] = struct{}{}
	l.guard.mu.Unlock()
	if err := allowed(); err != nil { // the caller may have lost permission just before Hold was called
		end(err)
	}
	return ctx, func() {
		end(nil)
		l.guard.mu.Lock()
		delete(l.guard.holds, h)
		l.guard.mu.Unlock()
	}
}

// DeniedError reports why a caller was rejected. The request was not executed.
type DeniedError struct {
	Code seqpb.Code
	Text string
	// NeedsLogin is true if logging in, or logging in as another user, may help.
	NeedsLogin bool
}

func (e *DeniedError) Error() string { return e.Text }

// SeqCode returns the error's code, for status.CodeOf.
func (e *DeniedError) SeqCode() seqpb.Code { return e.Code }

func denied(format string, args ...any) error {
	return &DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, Text: fmt.Sprintf(format, args...)}
}
