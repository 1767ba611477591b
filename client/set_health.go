package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/internal/admission"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A Set is down once it has served nothing for downAfter, although calls were waiting. The waiting calls alone do not
// prove an outage, because they may all need the same restarting node. The client therefore probes the Set: it asks
// every node for the gaps of one key. Any node can read those gaps while the Set has a leader.

const (
	downAfter = 5 * time.Second
	// probeAfter is longer than an election, so that a failover causes no probe.
	probeAfter   = 2 * time.Second
	probeTimeout = 1500 * time.Millisecond
	// A Set that no call has needed for probeFor is no longer probed, and no longer counts as down.
	probeFor = time.Minute
)

var probePause = backoff.Policy{First: 400 * time.Millisecond, Longest: 400 * time.Millisecond}

// outageProbe follows a period in which a Set has served nothing. setState.mu guards it.
type outageProbe struct {
	since time.Time
	// key is the key for which a call last waited, and wanted is when it did so. The probe uses a caller's key,
	// because the client is allowed to read that key.
	key    Key
	wanted time.Time
	// end stops the probe.
	end context.CancelFunc
}

func (s *setState) markAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.markAliveLocked()
}

func (s *setState) markAliveLocked() {
	s.alive = time.Now()
	if s.outage != nil {
		s.outage.end()
		s.outage = nil
		s.down.Store(nil)
	}
}

// suspect records that an attempt for a key has failed or is late. It starts a probe of the Set, unless a probe is
// running or the Set was alive within the last slowReplyAfter.
func (r *routes) suspect(s *setState, key Key, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if s.outage == nil {
		if s.name == "" || now.Sub(s.alive) < slowReplyAfter {
			return
		}
		if s.alive.After(since) {
			since = s.alive
		}
		ctx, end := context.WithCancel(r.base)
		d := &outageProbe{since: since, end: end}
		s.outage = d
		r.spawn(func() { r.runProbe(ctx, s, d) })
	}
	s.outage.key, s.outage.wanted = key, now
}

func (r *routes) runProbe(ctx context.Context, s *setState, d *outageProbe) {
	for pause := probeAfter - time.Since(d.since); notify.Pause(ctx, pause); {
		s.mu.Lock()
		key, wanted := d.key, d.wanted
		s.mu.Unlock()
		err := r.probe(ctx, s.name, key)
		if err == nil || time.Since(wanted) > probeFor {
			s.markAlive()
			return
		}
		if time.Since(d.since) >= downAfter && s.markDown(d, err) {
			r.opts.logger.Warn("a Set is down", "set", s.name, "error", err)
			r.setLost.Give()
		}
		pause = probePause.DelayWith(0, r.opts.rand.float())
	}
}

// markDown reports whether the Set has just gone down.
func (s *setState) markDown(d *outageProbe, why error) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.outage == d && s.down.Swap(&status.SetDownError{Set: s.name, Last: why}) == nil
}

// probe asks all nodes of a Set for a key's gaps. It returns an error only if no node shows that the Set is alive.
func (r *routes) probe(ctx context.Context, set string, key Key) error {
	t := r.hub.Load()
	id, space, err := key.resolve(t)
	if route, _ := t.Lookup(id); err != nil || route.Set != set {
		return nil // The key has left the Set, so it can show nothing.
	}
	req := &seqpb.GapsRequest{Space: space.Name, MapVersion: t.Map.Version}
	key.appendTo(id, space, &req.Uids, &req.Names)

	// The request carries no deadline. A node would answer BUSY when the deadline passed, and the probe could not
	// tell that answer from the answer of an overloaded Set, which is alive.
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer time.AfterFunc(probeTimeout, func() { cancel(errOverdue) }).Stop()
	nodes := nodesOf(t.Set(set))
	results := make(chan error, len(nodes))
	for _, addr := range nodes {
		r.background.Go(func() { results <- r.probeNode(ctx, addr, req) })
	}
	err = errors.New("it has no AllocSvr")
	for range nodes {
		if err = <-results; err == nil {
			return nil
		}
	}
	r.refresh(set) // It may have returned at other addresses.
	return err
}

func (r *routes) probeNode(ctx context.Context, addr string, req *seqpb.GapsRequest) error {
	err := r.pool.use(addr, func(c frames.Conn) error {
		_, err := c.Gaps(ctx, req)
		return err
	})
	// The key of a healthy Set gets NOT_OWNER while it is being migrated.
	code := status.CodeOf(err)
	if err == nil || isCallerError(err) || code == seqpb.Code_CODE_BUSY || code == seqpb.Code_CODE_NOT_OWNER {
		return nil
	}
	return fmt.Errorf("%s: %w", addr, err)
}

// givesUpOnDownSets reports whether a call fails the keys of a Set that is down at once, instead of waiting for the
// Set. A call that a node forwards always does so. Any other call does so only if waiting would hold up its keys of a
// healthy Set, and the caller has not asked to wait by setting a timeout above DefaultBudget.
func givesUpOnDownSets(ctx context.Context, timeout time.Duration, hasHealthySet bool) bool {
	_, forwarded := admission.OriginOf(ctx)
	return forwarded || (hasHealthySet && timeout <= DefaultBudget)
}

// lostSet returns why the call must give up on a routed operation, or nil.
func (k *call) lostSet(o *op) error {
	s := k.c.routes.set(o.set)
	down := s.down.Load()
	if down == nil {
		return nil
	}
	k.c.routes.suspect(s, o.key, time.Now())
	if !givesUpOnDownSets(k.ctx, k.timeout, k.hasHealthySet()) {
		return nil
	}
	return down
}

// leaveLostSets fails the operations that are queued for, or in flight to, a Set that has gone down.
func (k *call) leaveLostSets() {
	for _, o := range k.outstanding {
		if o == nil {
			continue
		}
		if err := k.lostSet(o); err != nil {
			k.leave(o)
			k.failAsLost(o, err)
		}
	}
}

func (k *call) failAsLost(o *op, err error) {
	o.code, o.cause = seqpb.Code_CODE_UNAVAILABLE, err
	k.fail(o, nil)
}
