package raftnode

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// idleFSM ignores all entries. The benchmark takes no snapshots, so it has no snapshot methods.
type idleFSM struct{ raft.FSM }

func (idleFSM) Apply(*raft.Log) any { return nil }

// bareRaft starts three Raft nodes on loopback that fsync their logs, and returns the leader.
func bareRaft(b *testing.B) *raft.Raft {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	var nodes []*raft.Raft
	var members raft.Configuration
	for i := range 3 {
		tr, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, 10*time.Second, io.Discard)
		check(err)
		db, err := raftboltdb.New(raftboltdb.Options{Path: filepath.Join(b.TempDir(), format.RaftFile), BoltOptions: format.BoltOptions()})
		check(err)
		log, err := raft.NewLogCache(512, db)
		check(err)
		c := raft.DefaultConfig()
		c.LocalID, c.LogOutput, c.BatchApplyCh, c.SnapshotInterval = raft.ServerID(fmt.Sprint(i)), io.Discard, true, time.Hour
		node, err := raft.NewRaft(c, idleFSM{}, log, db, raft.NewDiscardSnapshotStore(), tr)
		check(err)
		b.Cleanup(func() { check(node.Shutdown().Error()); tr.CloseStreams(); check(db.Close()) })
		nodes, members.Servers = append(nodes, node), append(members.Servers, raft.Server{ID: c.LocalID, Address: tr.LocalAddr()})
	}
	check(nodes[0].BootstrapCluster(members).Error())
	<-nodes[0].LeaderCh()
	return nodes[0]
}

// BenchmarkBareRaft measures Raft commits alone, with no state machine, RPC or client. An
// allocation that needs a commit cannot be faster than this. The simulated AllocSvrs share 64 keys,
// and each commits one batch at a time.
func BenchmarkBareRaft(b *testing.B) {
	const callers, bytesPerKey = 64, 24
	lead := bareRaft(b)
	for _, allocs := range []int{1, 2, 3} {
		b.Run(fmt.Sprint("allocs=", allocs), func(b *testing.B) {
			keys, took := callers/allocs, make([]time.Duration, allocs*b.N)
			var wg sync.WaitGroup
			for own := range slices.Chunk(took, b.N) {
				wg.Go(func() {
					for i := range own {
						began := time.Now()
						if err := lead.Apply(make([]byte, keys*bytesPerKey), 0).Error(); err != nil {
							b.Error(err)
							return
						}
						own[i] = time.Since(began)
					}
				})
			}
			wg.Wait()
			slices.Sort(took)
			b.ReportMetric(float64(keys*len(took))/b.Elapsed().Seconds(), "keys/s")
			b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-µs")
		})
	}
}
