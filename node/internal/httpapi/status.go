package httpapi

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/health"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
)

const (
	// statusCacheTTL is how long a status is cached, so that many open consoles put no more load on
	// the cluster than one.
	statusCacheTTL = 500 * time.Millisecond
	// storeTimeout bounds the wait for one store, so that a dead store does not block the status. It
	// covers a new connection to a distant leader, and the leader's own to its followers.
	storeTimeout = 2 * time.Second
)

// overview caches the latest cluster status and, for each Set, the time when all its leases will
// have expired.
type overview struct {
	mu     sync.Mutex
	at     time.Time
	last   *answers.Console
	leases map[string]time.Time
}

func (a *API) status(w http.ResponseWriter, r *http.Request) error {
	o := &a.overview
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.last == nil || time.Since(o.at) > statusCacheTTL {
		s, missing, err := a.collectStatus(r.Context())
		if suspected := missing; len(suspected) > 0 {
			s, missing, err = a.collectStatus(r.Context())
			missing = health.ConfirmedMissing(suspected, missing)
		}
		if err != nil {
			return notAllocated(err)
		}
		o.assessHealth(s, missing)
		o.last, o.at = s, time.Now()
	}
	return writeJSON(w, statusAnswer{o.last, cookieUser(r), !mayOperate(r)})
}

type statusAnswer struct {
	*answers.Console
	// SessionUser lets the console offer a logout.
	SessionUser string `json:"session_user,omitempty"`
	// ReadOnly lets the console disable the actions that the caller may not take.
	ReadOnly bool `json:"read_only,omitempty"`
}

func mayOperate(r *http.Request) bool {
	return access.LoginOf(r.Context()).May(access.RuleOf(access.HTTP, "POST /v1/admin/drain")) == nil
}

// cookieUser returns the request's user if it has a valid login cookie, and otherwise "".
func cookieUser(r *http.Request) string {
	login := access.LoginOf(r.Context())
	if !login.ByTicket() {
		return ""
	}
	return login.User()
}

// collectStatus queries all Sets concurrently. For a Set without a leader it uses the remaining
// stores' reports, or else the route table. It also returns the ranges that no Set seems to hold.
func (a *API) collectStatus(ctx context.Context) (*answers.Console, health.RangesBySet, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return nil, nil, err
	}
	t := c.Routes()
	assigned := health.RangesBySet{sets.Unassigned: health.Assigned(t, sets.Unassigned)}
	s := &answers.Console{Cluster: t.Cluster, ClusterID: t.ClusterID, MapVersion: t.Map.Version, Moves: []answers.ConsoleMove{}}
	var asked sync.WaitGroup
	asked.Go(func() { s.Sets = a.collectSets(ctx, t.Sets) })
	if len(t.Sets) > 1 {
		asked.Go(func() { s.Moves = a.moves(ctx) })
	}
	asked.Wait()
	for i := range s.Sets {
		set := &s.Sets[i]
		assigned[set.Name] = health.Assigned(t, set.Name)
		s.RouteVersion = max(s.RouteVersion, set.RouteVersion)
		if len(set.Ranges) == 0 && set.Said.Leader() == nil {
			// No store with data may have answered. An empty list would say that the Set owns nothing.
			set.Ranges = append(set.Ranges, assigned[set.Name]...)
		}
	}
	known, moves := answers.ReportsOf(s)
	return s, health.FindMissing(assigned, known, moves), nil
}

// collectSets queries the given Sets concurrently, and returns their status in the same order.
func (a *API) collectSets(ctx context.Context, all []*router.SetRoutes) []answers.ConsoleSet {
	return notify.Parallel(all, func(routes *router.SetRoutes) answers.ConsoleSet {
		said, _ := health.Gather(ctx, routes.Name, routes.Stores, a.askStore)
		if said.SetStatus == nil {
			said.SetStatus = health.FromRoutes(routes)
		}
		return answers.ConsoleSetOf(said)
	})
}

func (a *API) askStatus(ctx context.Context, addr string, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	return a.cfg.Dialer.Status(ctx, addr, q)
}

// askStore returns a store's own view. Only the store itself can say that it leads, because the others
// may have outdated information.
func (a *API) askStore(ctx context.Context, addr string) (*seqpb.StatusReply, error) {
	rep, err := a.askStatus(ctx, addr, &seqpb.StatusRequest{Local: true})
	for _, set := range rep.GetSets() {
		for _, store := range set.Stores {
			if store.Role == "leader" && store.Addr != addr {
				store.Role = "follower"
			}
		}
	}
	return rep, err
}

// moves returns the migrations in progress. It returns none if the Set that tracks migrations is
// unreachable, because the status reports that outage separately.
func (a *API) moves(ctx context.Context) []answers.ConsoleMove {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	out := []answers.ConsoleMove{}
	rep, _ := callAdmin(ctx, a, "", (*rpc.AdminConn).SetMoves, &seqpb.SetMovesRequest{})
	for _, m := range rep.GetMoves() {
		if m.State != answers.MoveDone && m.State != answers.MoveAborted {
			out = append(out, answers.ConsoleMoveOf(m))
		}
	}
	return out
}
