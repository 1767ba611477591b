package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func startProcesses(t *testing.T, o ProcessOptions) *Processes {
	t.Helper()
	o.Bin, o.Dir = testenv.Binaries(t, "storesvr", "allocsvr", "seqctl"), MemoryDir(t)
	o.LeaseTTL, o.RaftTimeout = TolerantTimeouts(o.LeaseTTL, o.RaftTimeout, o.Stores)
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	begin := time.Now()
	p, err := StartProcesses(ctx, o)
	must(t, err)
	t.Logf("ready after %v", time.Since(begin))
	t.Cleanup(func() {
		if t.Failed() {
			var b strings.Builder
			p.Logs(&b, 8<<10)
			t.Log(b.String())
		}
		p.Stop()
	})
	return p
}

func TestProcessClusterSkipsNoNumbersAcrossRestarts(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	p := startProcesses(t, ProcessOptions{Redis: true})
	ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	cl, err := client.Dial(ctx, p.Addrs())
	must(t, err)
	defer cl.Close()
	want := int64(0)
	last := time.Now()
	next := func(what string) {
		t.Helper()
		begin := time.Now()
		defer func() {
			t.Logf("%s: %v, served after %v", what, begin.Sub(last).Round(time.Millisecond), time.Since(begin).Round(time.Millisecond))
			last = time.Now()
		}()
		for _, uid := range []uint64{1, 70_000} {
			r, err := cl.Alloc(ctx, client.UID(uid))
			if err != nil {
				t.Fatalf("%s: %v", what, err)
			}
			if r.First != want+1 || r.Discontinuity != nil {
				t.Fatalf("%s: got %+v, want %d", what, r, want+1)
			}
		}
		want++
	}
	next("at first")
	for _, m := range p.Allocs {
		must(t, m.Restart(ctx))
		next("after kill -9 and restart of " + m.ID)
	}
	leader, err := p.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	next("with the leader killed")
	must(t, leader.StartReady(ctx))
	must(t, p.Allocs[0].Pause())
	must(t, p.Allocs[0].Resume())
	for _, m := range p.all() {
		if err := m.Term(ctx); err != nil {
			t.Fatalf("SIGTERM: %v", err)
		}
		must(t, m.StartReady(ctx))
		next("after an orderly restart of " + m.ID)
	}
	if _, err := p.AddAlloc(ctx); err != nil {
		t.Fatal(err)
	}
	next("after one more joined")
}

func TestFailedProcessStartReportsCause(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	_, err := StartProcesses(context.Background(), ProcessOptions{
		Bin: testenv.Binaries(t, "storesvr", "allocsvr"), Dir: t.TempDir(), Stores: 1, Allocs: 1,
		Settings: func(node string) map[string]string {
			if node == "a1" {
				return map[string]string{"stpe": "5"}
			}
			return nil
		},
	})
	if err == nil || !strings.Contains(err.Error(), `unknown key "stpe"`) {
		t.Fatalf("%v", err)
	}
}

func TestDataDirectoryOfAnotherClusterIsRejected(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	name := "one"
	p := startProcesses(t, ProcessOptions{Stores: 1, Allocs: 1, Settings: func(string) map[string]string {
		return map[string]string{"cluster": name}
	}})
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	s1 := p.Stores[0]
	must(t, s1.Term(ctx))
	name = "two"
	if err := s1.StartReady(ctx); err == nil || !strings.Contains(err.Error(), "exit status 1") || !strings.Contains(err.Error(), `"one"`) {
		t.Fatalf("%v", err)
	}
	name = "one"
	if err := s1.StartReady(ctx); err != nil {
		t.Fatalf("the refusal left something behind: %v", err)
	}
}
