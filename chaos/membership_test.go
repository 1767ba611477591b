package chaos

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/chaos/check"
	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Adds a store and replaces a dead one under load. A removal that would lose the quorum must be
// rejected.
func TestStoresAreAddedReplacedAndRemovedUnderLoad(t *testing.T) {
	testenv.Long(t)
	f := startProcesses(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 2})
	c := clients{targets: f.targets(t, 4), keys: 50, rate: 100, timeout: 10 * time.Second}
	h := f.underLoad(t, c, func(s *stage) {
		s.planned("add-store", "s4", func() { s.addStore() })
		f.wantMembers(t, "s1", "s2", "s3", "s4")

		dead := f.p.Stores[1]
		s.inject(history.Fault{Name: "kill-store", Node: dead.ID}, func() {
			must(t, f.Kill(dead.ID))
			must(t, dead.RemoveData())
			pause(t, time.Second) // let the leader notice that the store is down
		})
		s.planned("remove-dead", dead.ID, func() { must(t, f.removeStore(dead.ID)) })
		s.planned("add-store", "s5", func() { s.addStore() })
		f.wantMembers(t, "s1", "s3", "s4", "s5")

		leader, err := f.LeaderOf(s.ctx, "s1")
		must(t, err)
		s.planned("remove-leader", leader, func() { must(t, f.removeStore(leader)) })
		must(t, f.process(leader).Term(s.ctx))
		left := slices.DeleteFunc([]string{"s1", "s3", "s4", "s5"}, func(id string) bool { return id == leader })
		f.wantMembers(t, left...)

		// With one of three stores down, removing another would lose the quorum.
		down, keep := left[0], left[1]
		if l, err := f.LeaderOf(s.ctx, "s1"); err == nil && l == down {
			down, keep = keep, down
		}
		s.inject(history.Fault{Name: "kill-store", Node: down}, func() {
			must(t, f.Kill(down))
			pause(t, time.Second)
			if err := f.removeStore(keep); err == nil || !strings.Contains(err.Error(), "needed") {
				t.Errorf("removing %s while %s is down: %v", keep, down, err)
			}
			must(t, f.Start(s.ctx, down))
		})
		if err := f.removeStore("s9"); err == nil || !strings.Contains(err.Error(), `no store "s9"`) {
			t.Errorf("removing a stranger: %v", err)
		}
	})
	lossless(t, checkHistory(t, h, check.Options{}))
	logLatencies(t, h)
}

func (s *stage) addStore() *cluster.Process {
	t := s.t
	t.Helper()
	p, err := s.f.p.AddStore()
	must(t, err)
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	must(t, s.f.changeStores(func(c *rpc.AdminConn) (*seqpb.StoreChangeReply, error) {
		return c.AddStore(ctx, &seqpb.AddStoreRequest{Id: p.ID, RaftAddr: p.RaftAddr, Addr: p.RPCAddr})
	}))
	must(t, p.WaitReady(ctx))
	return p
}

func (f *fleet) removeStore(id string) error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return f.changeStores(func(c *rpc.AdminConn) (*seqpb.StoreChangeReply, error) {
		return c.RemoveStore(ctx, &seqpb.RemoveStoreRequest{Id: id})
	})
}

// changeStores sends a membership change.
func (f *fleet) changeStores(ask func(*rpc.AdminConn) (*seqpb.StoreChangeReply, error)) error {
	return f.admin(func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
		rep, err := ask(c)
		return rep.GetRefusal(), err
	})
}

// wantMembers waits until exactly the given stores are voters and there is one leader.
func (f *fleet) wantMembers(t *testing.T, want ...string) {
	t.Helper()
	f.until(t, fmt.Sprintf("the members are %v", want), func(set *seqpb.SetStatus) bool {
		var have []string
		leaders := 0
		for _, s := range set.Stores {
			if s.Role == "leader" {
				leaders++
			}
			if s.Voter {
				have = append(have, s.Id)
			}
		}
		slices.Sort(have)
		return leaders == 1 && slices.Equal(have, want)
	})
}
