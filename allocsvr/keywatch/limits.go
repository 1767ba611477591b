package keywatch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// HTTPStreamsMax is a node's limit on watch streams over HTTP.
	HTTPStreamsMax = 1000
	// forwardedKeysMin leaves room for the longest key list of an HTTP request.
	forwardedKeysMin = 1 << 16
	// Of what the other users leave, a user must leave one part in keptShare. That is little, because the
	// only application of a cluster must be able to watch a million keys.
	keptShare = 25
	// refusalMemory is how long a user counts as being at its limit after a refusal.
	refusalMemory = time.Minute
	// reportedUsersMax limits the users that a report names for each limit.
	reportedUsersMax = 3
)

// Limits holds a node's limits on watches.
type Limits struct {
	// Keys counts the keys in the node's index.
	Keys *Pool
	// Forwarded counts the keys of HTTP and gRPC clients, wherever they are served.
	Forwarded *Pool
	// HTTPStreams counts their streams over HTTP, each of which takes a connection.
	HTTPStreams *Pool
	// Streams counts the open streams of all protocols.
	Streams atomic.Int64
}

// NewLimits returns the limits for the settings max_watched_keys and max_batch_keys.
func NewLimits(watchedKeys, batchKeys int) *Limits {
	return &Limits{
		Keys:        NewKeyPool(watchedKeys),
		Forwarded:   newPool(max(watchedKeys, forwardedKeysMin, batchKeys), "keys for HTTP and gRPC clients", "watch fewer, use another node, or raise max_watched_keys"),
		HTTPStreams: newPool(HTTPStreamsMax, "streams over HTTP", "watch several keys in one stream, or use another node"),
	}
}

// Report names the users that are at a limit. It is empty if there are none.
func (l *Limits) Report() string {
	return strings.Join(slices.Concat(l.Keys.report(), l.Forwarded.report(), l.HTTPStreams.report()), "; ")
}

// Pool is a limit that the users of a node share. The user "" stands for the callers of a cluster without
// users, and may take all of it.
type Pool struct {
	limit        int
	unit, remedy string

	mu    sync.Mutex
	total int
	// held has the users that hold something.
	held map[string]int
	// refused has the last refusal of each user.
	refused map[string]refusal
}

type refusal struct {
	at time.Time
	// share is what failure states. The failure is reused while that is true.
	share   int
	failure *status.Failure
}

// NewKeyPool returns the pool for the setting max_watched_keys.
func NewKeyPool(limit int) *Pool {
	return newPool(limit, "keys", "watch fewer, add nodes, or raise max_watched_keys")
}

func newPool(limit int, unit, remedy string) *Pool {
	return &Pool{limit: limit, unit: unit, remedy: remedy, held: map[string]int{}, refused: map[string]refusal{}}
}

// Total returns the units that all users hold.
func (p *Pool) Total() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.total
}

// Account is one user's access to a pool.
type Account struct {
	pool *Pool
	user string
}

// Account returns the account of a user.
func (p *Pool) Account(user string) Account { return Account{p, user} }

// share returns the most that a user may hold now. The caller must hold p.mu.
func (p *Pool) share(user string) int {
	left := p.limit - (p.total - p.held[user])
	if user == "" || left <= 1 {
		return left
	}
	kept := (left-1)/keptShare + 1 // rounded up, so that something is left
	return left - kept
}

// Take charges the account with n units, or refuses all of them.
func (a Account) Take(n int) *status.Failure {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if n == 0 {
		return nil
	}
	share := p.share(a.user)
	if p.held[a.user]+n <= share {
		p.held[a.user] += n
		p.total += n
		return nil
	}
	last := p.refused[a.user]
	if last.failure == nil || last.share != share {
		last = refusal{share: share, failure: p.failure(a.user, share)}
	}
	last.at = time.Now()
	p.refused[a.user] = last
	return last.failure
}

func (p *Pool) failure(user string, share int) *status.Failure {
	if user == "" {
		return status.Refusef(seqpb.Code_CODE_BUSY, "this node watches at most %d %s: %s", p.limit, p.unit, p.remedy)
	}
	return status.Refusef(seqpb.Code_CODE_BUSY, "this node watches at most %d %s, of which user %s may have %d now: %s", p.limit, p.unit, user, share, p.remedy)
}

// Release returns n units.
func (a Account) Release(n int) {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total -= n
	p.held[a.user] -= n
	if p.held[a.user] == 0 {
		delete(p.held, a.user)
	}
}

// report describes the largest holders among the users that can take no more, or were just refused.
func (p *Pool) report() (lines []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.refused, func(_ string, r refusal) bool { return time.Since(r.at) >= refusalMemory })
	var users []string
	for user, held := range p.held {
		if held >= p.share(user) || p.refused[user].failure != nil {
			users = append(users, user)
		}
	}
	slices.SortFunc(users, func(a, b string) int { return cmp.Or(p.held[b]-p.held[a], cmp.Compare(a, b)) })
	for _, user := range users[:min(len(users), reportedUsersMax)] {
		who := "user " + user + " holds"
		if user == "" {
			who = "its clients hold"
		}
		lines = append(lines, fmt.Sprintf("%s %d of %d %s", who, p.held[user], p.limit, p.unit))
	}
	return lines
}
