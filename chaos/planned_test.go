package chaos

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Scales out, drains, rebalances, restarts and scales in under load. No number may be lost and no
// call may fail.
func TestPlannedMaintenanceLosesNoNumbersAndFailsNoCalls(t *testing.T) {
	testenv.Long(t)
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 3})
	c := clients{targets: f.targets(t, 8), keys: 100, rate: 100, timeout: 10 * time.Second}
	h := f.underLoad(t, c, func(s *stage) {
		during(1, func(int) {
			// Scale out first, because recently moved sections are not rebalanced again for a
			// while.
			added := s.scaleOut()
			a1 := f.p.Allocs[0].ID
			s.planned("drain", a1, func() { s.drain(a1) })
			s.planned("undrain", a1, func() { must(t, f.Undrain(s.ctx, a1)) })
			s.planned("rebalance", "", s.rebalance)
			pause(t, calm)
			s.rollingRestart()
			s.planned("scale-in", added.ID, func() {
				must(t, added.Term(s.ctx))
				s.until("nothing is left with it", func(set *seqpb.SetStatus) bool { return share(set, added.ID) == 0 && set.Unowned == 0 })
			})
		})
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
}

func (s *stage) scaleOut() (added *cluster.Process) {
	s.planned("scale-out", "", func() {
		var err error
		added, err = s.f.p.AddAlloc(s.ctx)
		must(s.t, err)
		s.until("the new node has a share", func(set *seqpb.SetStatus) bool { return share(set, added.ID) >= set.Sections/6 && set.Moving == 0 })
	})
	pause(s.t, calm)
	return added
}

func (s *stage) rollingRestart() {
	t, f := s.t, s.f
	for _, tier := range [][]*cluster.Process{f.p.Stores, f.p.Allocs} {
		for _, p := range tier {
			if !p.Running() {
				continue
			}
			s.planned("restart-"+p.Program, p.ID, func() {
				must(t, p.Term(s.ctx))
				must(t, p.StartReady(s.ctx))
			})
			s.until("every section has an owner", func(set *seqpb.SetStatus) bool { return set.Unowned == 0 })
		}
	}
}

func share(set *seqpb.SetStatus, node string) (sections uint32) {
	for _, a := range set.Allocs {
		if a.Id == node {
			sections += a.Sections
		}
	}
	return sections
}

func (s *stage) until(what string, is func(*seqpb.SetStatus) bool) { s.f.until(s.t, what, is) }

func (f *fleet) until(t *testing.T, what string, is func(*seqpb.SetStatus) bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	testenv.EventuallySucceeds(t, time.Minute, func() error {
		if rep, err := f.p.Status(ctx); err != nil || !is(rep.Sets[0]) {
			return fmt.Errorf("waiting for: %s; %v, %v", what, rep, err)
		}
		return nil
	})
}

func (s *stage) drain(node string) *seqpb.DrainProgress { return s.f.drain(s.t, node) }

func (f *fleet) drain(t *testing.T, node string) (last *seqpb.DrainProgress) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	must(t, f.admin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		progress, err := c.Drain(ctx, &seqpb.DrainRequest{Node: node})
		if err != nil {
			return nil, err
		}
		defer progress.Close()
		for {
			if last, err = progress.Recv(); err != nil || last.Refusal != nil || last.Done {
				return last.GetRefusal(), err
			}
		}
	}))
	if last.Lost != 0 {
		t.Errorf("drain of %s lost %d sections", node, last.Lost)
	}
	return last
}

func (s *stage) rebalance() {
	t := s.t
	must(t, s.f.admin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		rep, err := c.Rebalance(s.ctx, &seqpb.RebalanceRequest{})
		t.Logf("rebalancing moves %d sections", rep.GetMoves())
		return rep.GetRefusal(), err
	}))
	s.until("no section moves", func(set *seqpb.SetStatus) bool { return set.Moving == 0 && set.Unowned == 0 })
}

type refusedError struct{ *seqpb.Refusal }

func (e *refusedError) Error() string { return "refused: " + e.Message }

// admin sends an admin request, and retries while there is no leader or the leader is not ready. Such
// refusals change nothing, and a slow disk can cause an election at any time.
func (f *fleet) admin(ask func(*rpc.AdminConn) (*seqpb.Refusal, error)) error {
	for begin := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		err := f.adminOnce(ask)
		var no *refusedError
		if !errors.As(err, &no) || !leaderconn.Transient(no.Refusal) || time.Since(begin) >= readyWithin {
			return err
		}
	}
}

// adminOnce sends an admin request to a running store, and follows its redirect to the leader.
func (f *fleet) adminOnce(ask func(*rpc.AdminConn) (*seqpb.Refusal, error)) error {
	for _, p := range f.p.Stores {
		if !p.Running() {
			continue
		}
		conns := leaderconn.New(rpc.Dialer{}.Admin)
		defer conns.Close()
		err := conns.Once(context.Background(), []string{p.RPCAddr}, false, func(_ context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) { return ask(c) })
		if r := leaderconn.RefusalOf(err); r != nil {
			err = &refusedError{r}
		}
		return err
	}
	return fmt.Errorf("no store runs")
}
