package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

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

func TestFailedProcessStartReportsCause(t *testing.T) {
	testenv.Slow(t)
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
