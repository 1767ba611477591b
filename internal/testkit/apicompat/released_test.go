// Package apicompat_test checks that code written against the deprecated API of 0.1.0 still
// compiles and works.
//
//nolint:staticcheck // the deprecated API is the subject
package apicompat_test

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/allocsvr/dedupe"
	"github.com/seqsvr/seqsvr/allocsvr/handover"
	"github.com/seqsvr/seqsvr/allocsvr/raise"
	"github.com/seqsvr/seqsvr/allocsvr/session"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/router"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/disk"
	"github.com/seqsvr/seqsvr/storesvr/placement"
)

// The deprecated names must stay assignable to the current types.
var (
	_ client.Conn  = client.StartingConn(nil)
	_ seqpb.Sets   = (*storesvr.Node)(nil)
	_ fmt.Stringer = placement.Balance
	_              = allocsvr.Config{Dial: session.DialStore(nil), DialPeer: handover.DialPeer(nil), Window: dedupe.DefaultWindow}
	_              = storesvr.Config{
		Bugs: storesvr.Bugs{}, LeaseTTL: storesvr.DefaultLeaseTTL,
		DialAdmin: (func(string) (storesvr.AdminConn, error))(nil),
		DialSets:  (func(string) (storesvr.SetsConn, error))(nil),
	}
)

func TestDeprecatedServerMethodsStillWork(t *testing.T) {
	testenv.Slow(t)
	c := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1, LeaseTTL: 10 * time.Second, Alloc: func(a *node.AllocConfig) {
		a.Steps, a.Region = raise.Fixed(100), arena.NewHeap("test", 64<<20)
	}})
	ctx, server, store := t.Context(), c.Alloc(0).Server, c.Store(0).Node
	if _, err := server.Space("missing"); err == nil {
		t.Error("Space found an unknown space")
	}
	space, err := server.Space(server.Spaces()[0].Name)
	if err != nil {
		t.Fatal(err)
	}
	key, err := space.UID(7)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := server.AllocOne(ctx, key, 3, nil); err != nil || r.First != 1 {
		t.Errorf("AllocOne: %+v, %v", r, err)
	}
	asks := []allocsvr.Ask{{Key: key, N: 1}}
	if server.AllocEach(ctx, asks, time.Minute); asks[0].Result.First != 4 {
		t.Errorf("AllocEach: %+v", asks)
	}
	if server.AllocReady(asks); asks[0].Result.First != 5 {
		t.Errorf("AllocReady: %+v", asks)
	}
	if n, err := server.CurrentOne(ctx, key); err != nil || n != 5 {
		t.Errorf("CurrentOne: %d, %v", n, err)
	}
	if r, err := store.Status(ctx, &seqpb.StatusRequest{}); len(r.GetSets()) != 1 {
		t.Errorf("Status: %v, %v", r, err)
	}
	if r, err := store.Seq().GetRoutes(ctx, &seqpb.RoutesRequest{}); len(r.GetSets()) != 1 {
		t.Errorf("GetRoutes: %v, %v", r, err)
	}
}

func TestStorageErrorTypesStayBackwardCompatible(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	lock, err := disk.LockDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Release()
	if _, err := disk.LockDir(dir); !errors.As(err, new(*disk.InUseError)) {
		t.Errorf("second LockDir: %v", err)
	}
	if _, err := storesvr.Verify(filepath.Join(dir, "missing")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Verify: %v", err)
	}
}

func TestPublishRejectsRouteTablesThatAreOlderOrFromAnotherCluster(t *testing.T) {
	table := func(id string, mapVersion, setVersion uint64) *router.Table {
		return &router.Table{Cluster: "test", ClusterID: id, Map: sets.Map{Version: mapVersion, Sets: []string{"s1"}}, Sets: []*router.SetRoutes{{Name: "s1", Version: setVersion}}}
	}
	hub, newest := router.NewHub(table("a", 1, 1)), table("a", 2, 2)
	if err := hub.Publish(newest); err != nil {
		t.Fatal(err)
	}
	for _, older := range []*router.Table{table("a", 1, 2), table("a", 2, 1)} {
		if err := hub.Publish(older); !errors.As(err, new(*router.BackwardsError)) {
			t.Errorf("older table: %v", err)
		}
	}
	if err := hub.Publish(table("b", 3, 3)); !errors.As(err, new(*router.ForeignError)) {
		t.Errorf("table of another cluster: %v", err)
	}
	if hub.Load() != newest {
		t.Error("a rejected table was published")
	}
}
