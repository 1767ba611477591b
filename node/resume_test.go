package node

import (
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The node's own store cannot be opened, so a claim that came after that would never be sent.
func TestCombinedNodeClaimsItsSessionBeforeItOpensItsStore(t *testing.T) {
	listen := func() net.Listener {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	dir, storePort, allocPort := t.TempDir(), listen(), listen()
	core, logged := observer.New(zap.InfoLevel)
	self := state.StoreNode{ID: "s1", RaftAddr: "127.0.0.1:1", RPCAddr: storePort.Addr().String()}
	leader, err := StartStore(StoreConfig{Dir: filepath.Join(dir, "s1"), RPC: storePort, RaftListen: "127.0.0.1:0", Config: storesvr.Config{
		ID: self.ID, Cluster: "test", Set: "s1", RPCAddr: self.RPCAddr, RaftAddr: self.RaftAddr, Peers: []state.StoreNode{self},
		Bootstrap: true, Sections: 4, LeaseTTL: time.Minute, RaftTimeout: 100 * time.Millisecond, Logger: zap.New(core),
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer leader.Kill()
	cfg := AllocConfig{RPC: allocPort, Config: allocsvr.Config{
		Node: "n1", Cluster: "test", Addr: allocPort.Addr().String(), Stores: []string{self.RPCAddr}, ArenaPath: filepath.Join(dir, "arena"),
	}}
	alloc, err := StartAlloc(cfg)
	if err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, time.Minute, "a session", func() bool { return alloc.Ready() == nil })
	alloc.Kill()

	notADirectory := filepath.Join(dir, "n1")
	if err := os.WriteFile(notADirectory, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The start does not wait long for a leader, so a stalled machine may need another attempt.
	testenv.Eventually(t, time.Minute, "a claim", func() bool {
		cfg.RPC = listen()
		testenv.Must(t, os.RemoveAll(cfg.ArenaPath+storeFailedSuffix))
		if _, err := startCombined(StoreConfig{Dir: notADirectory, RPC: listen(), Config: storesvr.Config{ID: "n1"}}, cfg); err == nil {
			t.Fatal("the node started")
		}
		return logged.FilterMessage("waiting for a restarted AllocSvr").Len() > 0
	})

	// After that failure, a start makes no early claim until the store has opened once.
	own := storesvr.Config{ID: "n1", Cluster: "test", Set: "s1", RaftAddr: "127.0.0.1:2"}
	for _, wantClaim := range []bool{false, true} {
		port := listen()
		own.RPCAddr = port.Addr().String()
		store := StoreConfig{Dir: filepath.Join(dir, "repaired"), RPC: port, RaftListen: "127.0.0.1:0", Config: own}
		s, resumption, err := startStoreAndResume(store, &cfg)
		testenv.Must(t, err)
		s.Kill()
		testenv.Must(t, resumption.Close())
		if claimed := resumption != nil; claimed != wantClaim {
			t.Errorf("claimed early: %v, want %v", claimed, wantClaim)
		}
	}
}
