package chaos

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// slowLine is a line of a node's slow log.
type slowLine struct {
	Msg, Cause string
	TotalMS    float64 `json:"total_ms"`
}

// evidence is what an operator has after a slow call: the node's log, the lost nodes, and the hook's events.
type evidence struct {
	lines []slowLine
	lost  int
	call  client.CallEvent
	// keys counts the keys of all calls that the application made meanwhile.
	keys int
}

// causes applies the table of "A call was slow" in docs/operate/monitoring.md, and returns each row that fits.
func (e *evidence) causes() (fits []string) {
	var paused time.Duration
	byCause, main := map[string]float64{}, ""
	for _, line := range e.lines {
		if strings.Contains(line.Msg, "was paused") {
			paused = max(paused, time.Duration(line.TotalMS)*time.Millisecond)
		} else if byCause[line.Cause] += line.TotalMS; byCause[line.Cause] > byCause[main] {
			main = line.Cause
		}
	}
	call := &e.call
	wasPaused, election := paused > call.Duration/2, byCause["election"] > 0
	noEvent := e.lost == 0 && !wasPaused && !election
	nothing := noEvent && main == ""
	mostlyQueued, fewCalls := call.Queued > call.Duration*3/4, e.keys < 100
	rows := map[string]bool{
		"lost node":   e.lost > 0 && (call.Attempts > 1 || call.NodeTime > call.Duration/2),
		"paused node": wasPaused,
		"election":    election,
		"slow disk":   main == "stores" && !election && (call.NodeTime > call.Duration/2 || call.Attempts > 1),
		"surge":       main == "queue" || (noEvent && mostlyQueued && !fewCalls),
		"connecting":  nothing && mostlyQueued && fewCalls,
		"slow link":   nothing && call.Duration-call.Queued-call.NodeTime > call.Duration/4,
	}
	maps.DeleteFunc(rows, func(_ string, fits bool) bool { return !fits })
	return slices.Sorted(maps.Keys(rows))
}

func TestTheLogAndTheHookTellSevenCausesOfSlowCallsApart(t *testing.T) {
	testenv.Long(t)
	dir, link := cluster.MemoryDir(t), servers.ListenProxy(t, "127.0.0.1")
	diskDelay := filepath.Join(dir, "delay")
	f := startProcesses(t, cluster.ProcessOptions{
		LeaseTTL: productionLease, Dir: dir, Stores: 3, Allocs: 1,
		Settings: func(node string) map[string]string {
			if strings.HasPrefix(node, "s") {
				return map[string]string{"test_log_delay": diskDelay}
			}
			return map[string]string{"log_format": "json"}
		},
	})
	node := f.p.Allocs[0]
	var linkDelay, connectDelay atomic.Int64
	connections := make(chan net.Conn, 100)
	link.Serve(func(c net.Conn) {
		connections <- c
		time.Sleep(time.Duration(connectDelay.Load()))
		link.Forward(c, node.RPCAddr, nil, func(data []byte) ([]byte, bool) {
			time.Sleep(time.Duration(linkDelay.Load()))
			return data, true
		})
	})
	var mu sync.Mutex
	var slow []client.CallEvent
	var keys int
	sdk, err := client.Dial(t.Context(), []string{link.Addr()}, client.WithRelay(client.RelayAlways), client.WithBudget(10*time.Second),
		client.WithOnCall(func(_ context.Context, e client.CallEvent) {
			mu.Lock()
			defer mu.Unlock()
			keys += e.Keys
			if e.Duration >= traffic.DefaultSlowThreshold {
				slow = append(slow, e)
			}
		}))
	must(t, err)
	defer sdk.Close()

	var uid atomic.Uint64
	// There are several callers, so that some wait in the client for the replies to others.
	coldCalls := func(opts ...client.CallOption) {
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				if _, err := sdk.Alloc(t.Context(), client.UID(uid.Add(uidStride)), opts...); err != nil {
					t.Error(err)
				}
			})
			time.Sleep(5 * time.Millisecond)
		}
		callers.Wait()
	}
	// observe returns the lines and the median slow call that act causes.
	read := 0
	observe := func(act func()) (e evidence) {
		act()
		time.Sleep(11 * time.Second) // The node writes its slow log every 10 s.
		log, err := os.ReadFile(node.LogPath)
		must(t, err)
		for text := range bytes.Lines(log[read:]) {
			var line slowLine
			if json.Unmarshal(text, &line) == nil && (line.TotalMS > 0 || strings.Contains(line.Msg, "slow requests")) {
				e.lines = append(e.lines, line)
			}
		}
		status, err := f.p.Status(t.Context())
		must(t, err)
		e.lost = len(status.Sets[0].Lost)
		mu.Lock()
		defer mu.Unlock()
		if slices.SortFunc(slow, func(a, b client.CallEvent) int { return cmp.Compare(a.Duration, b.Duration) }); len(slow) > 0 {
			e.call = slow[len(slow)/2]
		}
		e.keys = keys
		read, slow, keys = len(log), nil, 0
		return e
	}
	observe(func() { coldCalls() }) // The start of the node may be slow.

	var second *cluster.Process
	for _, c := range []struct {
		cause  string
		inject func()
	}{
		{"slow link", func() {
			linkDelay.Store(int64(500 * time.Millisecond))
			coldCalls()
			linkDelay.Store(0)
		}},
		{"connecting", func() {
			connectDelay.Store(int64(600 * time.Millisecond))
			for range len(connections) {
				_ = (<-connections).Close()
			}
			time.Sleep(50 * time.Millisecond) // The client notices that its connections have ended.
			coldCalls()
			connectDelay.Store(0)
		}},
		{"slow disk", func() {
			must(t, os.WriteFile(diskDelay, []byte("200ms"), 0o600))
			time.Sleep(time.Second) // The stores read the file now and then.
			for range 3 {
				coldCalls()
			}
			must(t, os.Remove(diskDelay))
		}},
		{"paused node", func() {
			must(t, node.Pause())
			time.AfterFunc(600*time.Millisecond, func() { _ = node.Resume() })
			coldCalls()
		}},
		{"election", func() {
			leader, err := f.p.Leader(t.Context())
			must(t, err)
			must(t, leader.Kill())
			coldCalls()
		}},
		{"surge", func() {
			var callers sync.WaitGroup
			for range 600 {
				callers.Go(func() {
					reqs := make([]client.Request, 500)
					for i := range reqs {
						reqs[i] = client.Request{Key: client.UID(uid.Add(uidStride)), N: 1}
					}
					_, _ = sdk.AllocMany(t.Context(), reqs) // A surge may be refused.
				})
			}
			callers.Wait()
		}},
		{"lost node", func() {
			must(t, second.Kill())
			coldCalls(client.WithRequestIDText("lost")) // Without an ID, a call to a dead node is not retried.
		}},
	} {
		if c.cause == "lost node" {
			observe(func() { // The new node takes over half of the sections meanwhile.
				second, err = f.p.AddAlloc(t.Context())
				must(t, err)
			})
		}
		began := time.Now()
		e := observe(c.inject)
		t.Logf("%s: %+v", c.cause, e)
		if got := e.causes(); !slices.Equal(got, []string{c.cause}) || (e.call.Node != node.RPCAddr && e.call.Attempts > 0) || e.call.Duration == 0 {
			t.Errorf("%s: the evidence points to %q", c.cause, got)
		}
		if periods := int(time.Since(began) / (10 * time.Second)); len(e.lines) > 7*periods {
			t.Errorf("%s: %d lines in %d periods", c.cause, len(e.lines), periods)
		}
	}
}
