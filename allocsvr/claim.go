package allocsvr

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/storelink"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A starting process claims the session in its arena, so that the leader does not expire it; see
// storesvr/leader/claims.go.

const (
	// A start may take allowanceMin, and a second more for each allowanceRate bytes that it verifies.
	allowanceMin  = 20 * time.Second
	allowanceRate = 20_000_000
	// claimWait limits how long the start waits for the answer to its first claim.
	claimWait = 300 * time.Millisecond
	// claimTimeout limits one round of claims, and claimRetry follows one that found no leader.
	claimTimeout, claimRetry = time.Second, 50 * time.Millisecond
)

func allowanceFor(bytes int64) time.Duration {
	return allowanceMin + time.Duration(bytes/allowanceRate)*time.Second
}

// claimOutcome is what a leader has said about a claim.
type claimOutcome uint32

const (
	claimUnanswered claimOutcome = iota
	claimAccepted
	// claimRejected means that the session has ended, or that the leader leaves it to expire.
	claimRejected
	// claimStale means that the arena is an old copy.
	claimStale
)

type claimAnswer struct {
	outcome claimOutcome
	// leader is the store that answered, or the one to which it redirected.
	leader string
	again  time.Duration
	reason string
}

// claim repeats a claim until it is stopped or rejected, or its allowance is over.
type claim struct {
	cfg       *Config
	log       *zap.Logger
	hello     seqpb.Hello
	allowance time.Duration
	latest    atomic.Uint32
	// tried is closed once a leader has answered, or no store is one.
	tried   chan struct{}
	stop    context.CancelFunc
	running sync.WaitGroup
}

func startClaim(cfg *Config, log *zap.Logger, id arena.Identity, p arena.Progress, allowance time.Duration) *claim {
	c := &claim{cfg: cfg, log: log, allowance: allowance, tried: make(chan struct{}), hello: seqpb.Hello{
		Protocol: storelink.Protocol, MaxVersion: state.MaxVersion, Version: cfg.Version,
		Cluster: cfg.Cluster, ClusterId: id.ClusterID, Founding: id.BootstrapID,
		Node: cfg.Node, Addr: cfg.Addr, RedisAddr: cfg.RedisAddr, HttpAddr: cfg.HTTPAddr,
		ResumeSession: uint64(id.Session), ResumeIncarnation: uint32(id.Incarnation), Pass: []byte(id.Pass),
		BatchSent: uint64(p.BatchSent), BatchAcked: uint64(p.BatchAcked), Heartbeat: p.Heartbeat,
		ClaimMs: uint32(min(allowance.Milliseconds(), math.MaxUint32)),
	}}
	ctx, stop := context.WithTimeout(context.Background(), allowance)
	c.stop = stop
	c.running.Go(func() { c.run(ctx) })
	return c
}

// outcome returns the latest answer of a leader. The receiver may be nil.
func (c *claim) outcome() claimOutcome {
	if c == nil {
		return claimUnanswered
	}
	return claimOutcome(c.latest.Load())
}

// cancel stops the claims. The receiver may be nil.
func (c *claim) cancel() {
	if c != nil {
		c.stop()
	}
}

// end is like cancel, but waits for the claims in flight.
func (c *claim) end() {
	if c != nil {
		c.stop()
		c.running.Wait()
	}
}

func (c *claim) run(ctx context.Context) {
	tried := sync.OnceFunc(func() { close(c.tried) })
	defer tried()
	stores := c.cfg.Stores
	// The configured stores may have been replaced. A store of another Set refuses the claim.
	if t, _ := cachedRoutes(c.cfg, zap.NewNop()); t != nil { // Start reports an unusable cache.
		stores = slices.Compact(slices.Sorted(slices.Values(slices.Concat(stores, routedStores(t).Stores))))
	}
	for addrs := stores; ctx.Err() == nil; {
		a := c.askAll(ctx, addrs)
		if a.outcome != claimUnanswered && claimOutcome(c.latest.Swap(uint32(a.outcome))) != a.outcome {
			c.logAnswer(a)
		}
		switch {
		case a.outcome == claimAccepted:
			addrs = []string{a.leader}
			tried()
			notify.Pause(ctx, a.again)
		case a.outcome != claimUnanswered:
			return
		case a.leader != "" && !slices.Contains(addrs, a.leader):
			addrs = append(slices.Clip(addrs), a.leader)
		default:
			addrs = stores
			tried()
			notify.Pause(ctx, claimRetry)
		}
	}
}

func (c *claim) logAnswer(a claimAnswer) {
	log := c.log.With(zap.Uint64("session", c.hello.ResumeSession), zap.String("store", a.leader))
	if a.outcome == claimAccepted {
		log.Info("session claimed: the leader waits for this start", zap.Duration("at_most", c.allowance))
	} else {
		log.Info("session not claimed", zap.String("reason", a.reason))
	}
}

// askAll asks the stores at once, because the one that led may have been in the crashed process. It
// returns the first answer of a leader, or else a redirect.
func (c *claim) askAll(ctx context.Context, addrs []string) (best claimAnswer) {
	ctx, cancel := context.WithTimeout(ctx, claimTimeout)
	defer cancel()
	answers := make(chan claimAnswer, len(addrs))
	for _, addr := range addrs {
		c.running.Go(func() {
			a, err := c.ask(ctx, addr)
			if err != nil {
				c.log.Debug("claim not answered", zap.String("store", addr), zap.Error(err))
			}
			answers <- a
		})
	}
	for range addrs {
		switch a := <-answers; {
		case a.outcome != claimUnanswered:
			return a
		case a.leader != "":
			best = a
		}
	}
	return best
}

func (c *claim) ask(ctx context.Context, addr string) (claimAnswer, error) {
	conn, err := c.cfg.Dial(addr)
	if err != nil {
		return claimAnswer{}, err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Unblock Recv, even if the transport ignores the context.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	stream, err := conn.Session(ctx)
	if err != nil {
		return claimAnswer{}, err
	}
	hello := c.hello
	if err := stream.Send(&seqpb.SessionUp{Hello: &hello}); err != nil {
		return claimAnswer{}, err
	}
	reply, err := stream.Recv()
	switch code := reply.GetRefusal().GetCode(); {
	case err != nil:
		return claimAnswer{}, err
	case reply.GetClaimAgainMs() != 0:
		return claimAnswer{outcome: claimAccepted, leader: addr, again: time.Duration(reply.ClaimAgainMs) * time.Millisecond}, nil
	case code == seqpb.RefusalCode_REFUSAL_SESSION_EXPIRED:
		return claimAnswer{outcome: claimRejected, leader: addr, reason: reply.Refusal.Message}, nil
	case code == seqpb.RefusalCode_REFUSAL_OLD_ARENA:
		return claimAnswer{outcome: claimStale, leader: addr, reason: reply.Refusal.Message}, nil
	case code == seqpb.RefusalCode_REFUSAL_NOT_LEADER:
		return claimAnswer{leader: reply.Refusal.Leader}, nil
	}
	// The real handshake meets the same refusal, and reports it.
	return claimAnswer{}, fmt.Errorf("refused: %s", reply.GetRefusal().GetMessage())
}
