package storelink

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestNodeDoesNotRegisterWhileStoresDisagreeOnBootstrapID(t *testing.T) {
	p := newHarness(t, Identity{})
	p.expect(p.handleBootstrapIDs("one", "two", ""), "refused, disconnect")
	at, _ := p.m.wake()
	p.expect(p.tick(at-p.now), "")
	p.expect(p.handleBootstrapIDs("one", "two", "two"), "refused, disconnect")
	p.expect(p.handleBootstrapIDs("one", "one", ""), "connect s1")
	p.expect(p.handleBootstrapIDs("one", "one", "one"), "")
}

func TestNodeStopsServingIfStoresDisagreeAndMostLackItsBootstrapID(t *testing.T) {
	p := newHarness(t, Identity{})
	p.attach(7, 1)
	p.ack(1)
	for _, fine := range [][]string{{"one", "", ""}, {"one", "two", "one"}, {"", "", ""}} {
		p.expect(p.handleBootstrapIDs(fine...), "")
	}
	if !p.valid() {
		t.Fatal("the lease ended")
	}
	p.expect(p.handleBootstrapIDs("one", "two", ""), "refused, disconnect")
	if p.valid() {
		t.Error("it serves on")
	}
	p.expect(p.handleBootstrapIDs("one", "", "one"), "connect s2")
	p.expect(p.opened(), "hello 7/1")
	p.welcome(7, 2)
	p.ack(2)
	if !p.valid() {
		t.Error("it does not serve again")
	}
}

func TestNodeStopsServingOrRegistersAgainAfterStoresAreRecreated(t *testing.T) {
	wrong := seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING
	p := newHarness(t, Identity{ClusterID: "id", BootstrapID: "gone", Session: 7, Incarnation: 3})
	p.expect(p.handleBootstrapIDs("gone", "gone", "gone"), "connect s1")
	p.expect(p.opened(), "hello 7/3")
	p.expect(p.refuse(wrong, ""), "disconnect, connect s2, checkBootstrapIDs")
	p.expect(p.handleBootstrapIDs("one", "gone", "gone"), "refused")
	p.expect(p.handleBootstrapIDs("one", "gone", "gone"), "")
	p.expect(p.handleBootstrapIDs("one", "one", "one"), "outlived")
	p.expect(p.m.suspend(p.now, "it has keys"), "refused, disconnect")
	p.expect(p.handleBootstrapIDs("one", "one", "one"), "outlived")
	p.expect(p.m.forget(p.now, "it has none"), "lost, disconnect, connect s3")
	p.expect(p.opened(), "hello 0/0")
	p.expect(p.welcome(1, 1), "leased, welcomed, beat 1")
}

func TestNodeNeverReturnsToStoresThatMissedARecovery(t *testing.T) {
	recovered := status.Successor("one", time.Unix(1_800_000_000, 0))

	t.Run("it learns of the recovery from a store", func(t *testing.T) {
		p := newHarness(t, Identity{})
		p.attach(7, 1)
		p.expect(p.handleBootstrapIDs("one", "one", recovered), "lost, disconnect, connect s2")
		p.expect(p.handleBootstrapIDs("one", "one", ""), "")
		p.expect(p.opened(), "hello 0/0")
		p.expect(p.welcome(8, 1), "disconnect, connect s3") // from a store with the old ID
	})
	t.Run("the recovered store rejects its old session, and misses a poll", func(t *testing.T) {
		p := newHarness(t, Identity{ClusterID: "id", BootstrapID: "one", Session: 7, Incarnation: 3})
		p.expect(p.handleBootstrapIDs("", "", ""), "connect s1")
		p.expect(p.opened(), "hello 7/3")
		p.expect(p.refuse(seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, ""), "disconnect, connect s2, checkBootstrapIDs")
		p.expect(p.handleBootstrapIDs("", "", ""), "")
		p.expect(p.handleBootstrapIDs(recovered, "", ""), "lost, disconnect, connect s3")
	})
	t.Run("the recovery had no backup", func(t *testing.T) {
		p := newHarness(t, Identity{ClusterID: "id", BootstrapID: "one", Session: 7, Incarnation: 3})
		unrelated := status.Successor("other", time.Unix(1_800_000_000, 0))
		p.expect(p.handleBootstrapIDs("one", "one", unrelated), "lost, disconnect, connect s1")
	})
	t.Run("it learns of the recovery from its arena", func(t *testing.T) {
		p := newHarness(t, Identity{ClusterID: "id", BootstrapID: recovered, Session: 7, Incarnation: 3})
		p.expect(p.handleBootstrapIDs("one", "one", ""), "connect s1")
		p.expect(p.opened(), "hello 7/3")
		p.expect(p.refuse(seqpb.RefusalCode_REFUSAL_WRONG_FOUNDING, ""), "disconnect, connect s2, checkBootstrapIDs")
		p.expect(p.handleBootstrapIDs("one", "one", ""), "")
	})
}

func TestTheRecoveryOfAnotherSetOrClusterSupersedesNothing(t *testing.T) {
	recovered := status.Successor("other", time.Unix(1_800_000_000, 0))
	for _, stranger := range []bootstrap{{"id", "s2", recovered}, {"another", "s1", recovered}} {
		p := newHarness(t, Identity{ClusterID: "id", BootstrapID: "one", Session: 7, Incarnation: 3})
		p.expect(p.m.handleBootstrapIDs(p.now, bootstrapIDs{{"id", "s1", "one"}: {"s1", "s2"}, stranger: {"s3"}}), "connect s1")
		p.expect(p.opened(), "hello 7/3")
	}
}

// storeOfSet answers polls for the Set s1 of the cluster "id".
type storeOfSet struct {
	StoreConn
	bootstrapID string
}

func (storeOfSet) Close() error { return nil }

func (s storeOfSet) Founding(context.Context, *seqpb.FoundingRequest) (*seqpb.FoundingReply, error) {
	if s.bootstrapID == "" {
		return nil, errors.New("it is down")
	}
	return &seqpb.FoundingReply{ClusterId: "id", Set: "s1", Founding: s.bootstrapID}, nil
}

func TestSessionStaysWithRecoveredStoresIfTheOldOnesReturnEmpty(t *testing.T) {
	now := time.Now()
	ids := map[string]string{"new": status.Successor("one", now)}
	s := &Session{cfg: Config{
		Stores: []string{"old"},
		Routed: func() Routed { return Routed{ClusterID: "id", Set: "s1", Stores: []string{"new"}} },
		Dial:   func(addr string) (StoreConn, error) { return storeOfSet{bootstrapID: ids[addr]}, nil },
	}}
	for _, step := range []struct{ old, want string }{
		{"", "new"},
		{status.NewBootstrapID(now.Add(time.Hour)), "new"},
		{status.Successor(ids["new"], now), "old"},
	} {
		ids["old"] = step.old
		if stores, f, _ := s.findStores(t.Context(), time.Minute); stores[0] != step.want || len(f) != 1 {
			t.Errorf("with %q at the old address, the session uses %v: %v", step.old, stores, f)
		}
	}
}
