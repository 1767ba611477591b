package access

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Guard knows on one node who may do what. All its ports ask the same one. A nil Guard
// lets everybody do everything. Any other refuses callers with a retryable error until the
// stores have confirmed its list, even an empty one.
type Guard struct {
	// Starting, if set before the ports open, is closed when Await should stop waiting.
	Starting <-chan struct{}

	known atomic.Pointer[known]

	mu sync.Mutex
	// holds are what goes on for longer than a call, and ends when it is not allowed any more.
	holds map[*hold]struct{}
	// changed is closed when there is another list.
	changed chan struct{}
}

// known is a list, ready to look things up in it.
type known struct {
	source  source
	users   Users
	key     TokenHash
	byToken map[TokenHash]*member
	byName  map[string]*member
}

// source says how far a list can be trusted.
type source uint8

const (
	// missing means that there is no list yet.
	missing source = iota
	// recalled is a list from before the start, which may lack a revocation or a cutover.
	recalled
	// confirmed is a list that the stores have supplied since the start.
	confirmed
)

// member is a user with what is counted of them on this node.
type member struct {
	User
	pace pace
}

// NewGuard makes one that has no list yet.
func NewGuard() *Guard {
	g := &Guard{holds: map[*hold]struct{}{}, changed: make(chan struct{})}
	g.known.Store(&known{})
	return g
}

// Users is the list that the node goes by.
func (g *Guard) Users() Users { return g.known.Load().users }

// Changed is closed when there is another list than at the time of the call.
func (g *Guard) Changed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.changed
}

// Key is what this node shows others to be known as a node; "" while there are no users.
func (g *Guard) Key() string {
	if g == nil {
		return ""
	}
	return g.known.Load().users.Key
}

// Learn takes a newer list, and ends what it does not allow any more.
func (g *Guard) Learn(u Users) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if k := g.known.Load(); k.source != confirmed || u.Version > k.users.Version {
		g.replace(u, confirmed)
	}
}

// Replace takes a list that is known to be the present one, as of a cluster that was
// founded anew.
func (g *Guard) Replace(u Users) { g.set(u, confirmed) }

// Recall takes a list from the node's disk. Such a list only opens what is needed to
// diagnose an outage: status, routes and metrics.
func (g *Guard) Recall(u Users) { g.set(u, recalled) }

func (g *Guard) set(u Users, from source) {
	g.mu.Lock()
	defer g.mu.Unlock()
	k := g.known.Load()
	if was := &k.users; from != k.source || u.Version != was.Version || u.Key != was.Key || !slices.Equal(u.List, was.List) {
		g.replace(u, from)
	}
}

var errNotReady = &DeniedError{Code: seqpb.Code_CODE_NOT_READY, Text: "this node has not received the user list from the stores yet (seqsvr health on it says why)"}

// Ready returns a retryable error until the stores have confirmed the list.
func (g *Guard) Ready() error {
	if g != nil && g.known.Load().source != confirmed {
		return errNotReady
	}
	return nil
}

// awaitMax is below the clients' handshake timeouts, so that they still learn the reason.
const awaitMax = 750 * time.Millisecond

// Await holds a caller while the node starts, so that a quick restart causes no errors.
func (g *Guard) Await(ctx context.Context) {
	if g == nil || g.Starting == nil {
		return
	}
	select {
	case <-g.Starting:
		return
	default:
	}
	select {
	case <-g.Starting:
	case <-ctx.Done():
	case <-time.After(awaitMax):
	}
}

func (g *Guard) replace(u Users, from source) {
	old := g.known.Load()
	k := &known{source: from, users: u, key: HashToken(u.Key), byToken: map[TokenHash]*member{}, byName: map[string]*member{}}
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
	g.known.Store(k)
	close(g.changed)
	g.changed = make(chan struct{})
	for h := range g.holds {
		if err := h.allowed(); err != nil {
			h.end(err)
			delete(g.holds, h)
		}
	}
}

// HasUsers tells whether anybody has to log in.
func (g *Guard) HasUsers() bool { return g != nil && len(g.known.Load().users.List) > 0 }

// Login is somebody at the other end of a connection. What they may do follows the
// list, so that a change reaches connections that are open. A nil Login may do everything.
type Login struct {
	guard *Guard
	// caller is what was proven without a token.
	caller Caller
	token  TokenHash
	seen   atomic.Pointer[standing]
}

// standing is what a login is by one list.
type standing struct {
	by     *known
	caller Caller
	role   Role
	// user is nil for a node, and where there are no users.
	user *member
	// unknown: a login was tried, and it is of no user.
	unknown bool
}

// Login is for a caller, who may have shown a token.
func (g *Guard) Login(c Caller, token string) *Login {
	if g == nil {
		return nil
	}
	return &Login{guard: g, caller: c, token: HashToken(token)}
}

// WithToken is the same caller, who now has shown a token.
func (l *Login) WithToken(token string) *Login {
	if l == nil {
		return nil
	}
	return l.guard.Login(l.caller, token)
}

func (l *Login) standing() *standing {
	k := l.guard.known.Load()
	if s := l.seen.Load(); s != nil && s.by == k {
		return s
	}
	s := &standing{by: k, caller: l.caller}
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
	l.seen.Store(s)
	return s
}

// member is the user that the caller is. A token counts more than a certificate: it was
// shown on purpose.
func (l *Login) member(k *known) *member {
	switch {
	case l.token != (TokenHash{}):
		return k.byToken[l.token]
	case l.caller.User != "":
		return k.byName[l.caller.User]
	}
	return k.byName[Anonymous]
}

// Caller is who it is, as far as that is known.
func (l *Login) Caller() Caller {
	if l == nil {
		return Caller{}
	}
	return l.standing().caller
}

// IsNode tells whether it is a node of the cluster. Where there are no users, nobody has
// to prove it.
func (l *Login) IsNode() bool { return l == nil || l.standing().role == Node }

// User is the name of the user who has logged in; "" for nobody, and for nodes.
func (l *Login) User() string {
	if l == nil {
		return ""
	}
	if u := l.standing().user; u != nil && u.Name != Anonymous {
		return u.Name
	}
	return ""
}

// Narrow tells whether Key has anything to ask.
func (l *Login) Narrow() bool {
	if l == nil {
		return false
	}
	u := l.standing().user
	return u != nil && u.narrow()
}

// May is nil if the rule lets the caller in, else a *DeniedError.
func (l *Login) May(r Rule) error {
	if l == nil {
		return nil
	}
	s := l.standing()
	switch {
	case r.Role == Node:
		// Nodes prove themselves by certificates, before anybody asks here. Where there are none,
		// the network must keep others from their ports: one that starts has nothing else to show.
		return nil
	case r.Role == Open:
		return nil
	case s.by.source != confirmed && (r != Rule{Read, Any} || s.role < Read):
		return errNotReady
	case s.role >= r.Role && (r.Scope != Whole || s.user == nil || !s.user.narrow()):
		return nil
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

// Key returns nil if the caller may use a key. The name is empty for a uid, which matches no prefix.
func (l *Login) Key(space string, name []byte) error {
	if l == nil {
		return nil
	}
	u := l.standing().user
	if u == nil || !u.narrow() || space == u.Space && len(name) >= len(u.Prefix) && string(name[:len(u.Prefix)]) == u.Prefix {
		return nil
	}
	return u.notYours()
}

// Spent returns the quota units that this node has charged to a user who has a rate.
func (g *Guard) Spent(user string) uint64 {
	if m := g.known.Load().byName[user]; m != nil {
		return m.pace.spent.Load()
	}
	return 0
}

// Spend charges n quota units, or fails if the caller is over the rate.
func (l *Login) Spend(n uint64) error {
	if l == nil {
		return nil
	}
	u := l.standing().user
	if u == nil || u.Rate == 0 || u.pace.take(time.Now(), u.Rate, n) {
		return nil
	}
	return &DeniedError{Code: seqpb.Code_CODE_BUSY, Text: fmt.Sprintf("user %s is over the rate of %d per second: call less often", u.Name, u.Rate)}
}

func (u *member) notYours() error {
	if u.Prefix == "" {
		return denied("user %s is restricted to space %s", u.Name, u.Space)
	}
	return denied("user %s is restricted to names in space %s that begin with %q", u.Name, u.Space, u.Prefix)
}

// pace is how far ahead of its rate a user is: until when what it had would have lasted,
// in Unix nanoseconds.
type pace struct {
	until atomic.Int64
	spent atomic.Uint64
}

// paceAhead is how far ahead a user may be. One call may go beyond that, by paceMost at
// most; the next waits for it.
const paceAhead, paceMost = time.Second, time.Minute

func (p *pace) take(now time.Time, rate uint32, n uint64) bool {
	lasts := int64(min(float64(n)/float64(rate)*float64(time.Second), float64(paceMost)))
	for {
		was, at := p.until.Load(), now.UnixNano()
		if was-at >= int64(paceAhead) {
			return false
		}
		if p.until.CompareAndSwap(was, max(was, at)+lasts) {
			p.spent.Add(n)
			return true
		}
	}
}

// hold is something that goes on for as long as it is allowed.
type hold struct {
	allowed func() error
	end     context.CancelCauseFunc
}

// Hold is a context that ends, with the reason for its cause, when the caller may not do
// any more what allowed asks for. It is to be cancelled.
func (l *Login) Hold(ctx context.Context, allowed func() error) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancelCause(ctx)
	if l == nil {
		return ctx, func() { end(nil) }
	}
	h := &hold{allowed: allowed, end: end}
	l.guard.mu.Lock()
	l.guard.holds[h] = struct{}{}
	l.guard.mu.Unlock()
	if err := allowed(); err != nil { // the list may have changed meanwhile
		end(err)
	}
	return ctx, func() {
		end(nil)
		l.guard.mu.Lock()
		delete(l.guard.holds, h)
		l.guard.mu.Unlock()
	}
}

// DeniedError is why a caller was refused. Nothing was done.
type DeniedError struct {
	Code seqpb.Code
	Text string
	// NeedsLogin: another login, or any, may help.
	NeedsLogin bool
}

func (e *DeniedError) Error() string { return e.Text }

// SeqCode implements the convention of package status.
func (e *DeniedError) SeqCode() seqpb.Code { return e.Code }

func denied(format string, args ...any) error {
	return &DeniedError{Code: seqpb.Code_CODE_UNAUTHORIZED, Text: fmt.Sprintf(format, args...)}
}
