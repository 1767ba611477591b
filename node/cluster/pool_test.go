package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestPoolCertificateHasOnlyTheRightsOfItsMembers(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	pool := ca.Own("*@seq.test")
	var store string
	c := StartFor(t, Options{
		Name: ca.Cluster(), Stores: 1,
		Store: func(s *node.StoreConfig) { s.Certs, store = ca.Own(s.ID), s.RPCAddr },
		Alloc: func(a *node.AllocConfig) { a.Node, a.Certs = a.Node+"@seq.test", pool },
	})
	asMember, asStore := rpc.Dialer{TLS: pool.ToNodesAndPools()}, rpc.Dialer{TLS: ca.Own("n9").ToNodesAndPools()}
	ctx := within(t, time.Minute)

	directory := &seqpb.DirectoryRequest{Cluster: "prod", MaxVersion: state.MaxVersion}
	_, err := rpc.Ask(ctx, asStore.Sets, store, (*rpc.SetsConn).Directory, directory)
	must(t, err)
	if _, err := rpc.Ask(ctx, asMember.Sets, store, (*rpc.SetsConn).Directory, directory); err == nil || !strings.Contains(err.Error(), "is for stores") {
		t.Errorf("a member calls the stores' service: %v", err)
	}
	member := c.Addrs()[0]
	_, asSets := rpc.Ask(ctx, asStore.Sets, member, (*rpc.SetsConn).Directory, directory)
	_, asLeader := rpc.Ask(ctx, asMember.Store, member, (*rpc.StoreConn).Founding, &seqpb.FoundingRequest{})
	for _, err := range []error{asSets, asLeader} {
		if err == nil || !strings.Contains(err.Error(), "cannot act as a store") {
			t.Errorf("a member answers at a store's address: %v", err)
		}
	}

	conn, err := asMember.Store(store)
	must(t, err)
	defer conn.Close()
	for _, name := range []string{"a1", "m1@other.test"} {
		stream, err := conn.Session(ctx)
		must(t, err)
		must(t, stream.Send(&seqpb.SessionUp{Hello: &seqpb.Hello{Protocol: 1, MaxVersion: state.MaxVersion, Cluster: "prod", Node: name, Addr: "127.0.0.1:1"}}))
		if down, err := stream.Recv(); err != nil || !strings.Contains(down.GetRefusal().GetMessage(), "its certificate names") {
			t.Errorf("a member registers as %s: %v, %v", name, down, err)
		}
		stream.Close()
	}
}
