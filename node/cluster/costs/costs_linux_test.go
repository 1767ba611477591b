// Package costs measures what a call costs a node, for each operation through each protocol:
//
//	go test ./node/cluster/costs -run '^$' -bench .
package costs

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	kitex "github.com/cloudwego/kitex/client"
	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/ids"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
	seqsync "github.com/seqsvr/seqsvr/proto/gen/seqpb/sync"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

// costCallers is the number of concurrent callers. Each has its own connection and its own keys.
const costCallers = 64

// meteredNode is a process of seqsvr run with the ordinary space uid and the exact space exact.
type meteredNode struct {
	pid              int
	rpc, redis, http string
}

func startMeteredNode(t testing.TB, processors int) *meteredNode {
	n := &meteredNode{rpc: testenv.FreeAddr(t), redis: testenv.FreeAddr(t), http: testenv.FreeAddr(t)}
	settings := []string{
		"--data", t.TempDir(), "--arena-dir", cluster.MemoryDir(t), "--arena-max-mb", "64", "--lease-ttl", cluster.LeaseTTL.String(),
		"--listen", n.rpc, "--redis", n.redis, "--http", n.http, "--admin-listen", testenv.FreeAddr(t), "--raft-listen", testenv.FreeAddr(t), "--store-listen", testenv.FreeAddr(t),
		"--spaces", "uid:uid,conv:name:exact,exact:uid:exact", "--redis-databases", "0=uid,1=exact",
	}
	seqsvr := testenv.Binary(t, "seqsvr")
	if out, err := exec.Command(seqsvr, append([]string{"create"}, settings...)...).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.Command("taskset", append([]string{"-c", fmt.Sprint("0-", processors-1), seqsvr, "run"}, settings...)...)
	n.pid = child.StartFor(t, cmd).PID()
	testenv.EventuallySucceeds(t, time.Minute, func() error {
		_, err := fetch(http.DefaultClient.Get("http://" + n.http + "/readyz"))
		return err
	})
	return n
}

func fetch(reply *http.Response, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer reply.Body.Close()
	body, err := io.ReadAll(reply.Body)
	if err == nil && reply.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", reply.Status, body)
	}
	return body, err
}

// cpuOf returns the time for which the threads of a process have run.
func cpuOf(pid int) (sum time.Duration) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	for _, file := range files {
		text, _ := os.ReadFile(file)
		var ran time.Duration
		fmt.Sscan(string(text), &ran)
		sum += ran
	}
	return sum
}

// commits returns the number of entries in the node's Raft log.
func (n *meteredNode) commits(t testing.TB) float64 {
	metrics, err := fetch(http.DefaultClient.Get("http://" + n.http + "/metrics"))
	testenv.Must(t, err)
	index, err := strconv.ParseFloat(string(regexp.MustCompile(`(?m)^seqsvr_store_applied_index\S* (.*)$`).FindSubmatch(metrics)[1]), 64)
	testenv.Must(t, err)
	return index
}

// operations holds a protocol's operations on some keys, by name. The operation "ids" makes as many IDs as
// there are keys, and in "diff", the reader of every key is behind.
type operations map[string]func(context.Context) error

// costProtocols has a function for each protocol that opens one connection.
var costProtocols = []struct {
	name    string
	connect func(t testing.TB, n *meteredNode, space string, uids []uint64) operations
}{{"sdk", connectSDK}, {"redis", connectRedis}, {"grpc", connectGRPC}, {"http", connectHTTP}}

func errorOf[T any](_ T, err error) error { return err }

func connectSDK(t testing.TB, n *meteredNode, space string, uids []uint64) operations {
	c, err := client.Dial(t.Context(), []string{n.rpc}, client.WithBudget(time.Minute))
	testenv.Must(t, err)
	t.Cleanup(func() { c.Close() })
	keys, requests, marks := make([]client.Key, len(uids)), make([]client.Request, len(uids)), make([]client.Mark, len(uids))
	for i, uid := range uids {
		keys[i] = client.In(space, fmt.Sprint(uid))
		requests[i], marks[i] = client.Request{Key: keys[i], N: 1}, client.Mark{Key: keys[i]}
	}
	return operations{
		"alloc": func(ctx context.Context) error { return errorOf(c.AllocMany(ctx, requests)) },
		"read":  func(ctx context.Context) error { return errorOf(c.CurrentMany(ctx, keys)) },
		"diff":  func(ctx context.Context) error { return errorOf(c.Diff(ctx, marks)) },
		"gaps":  func(ctx context.Context) error { return errorOf(c.GapsMany(ctx, keys)) },
	}
}

func keyTexts(uids []uint64) []string { return strings.Fields(strings.Trim(fmt.Sprint(uids), "[]")) }

func connectRedis(t testing.TB, n *meteredNode, space string, uids []uint64) operations {
	c := goredis.NewClient(&goredis.Options{Addr: n.redis, DB: map[string]int{"uid": 0, "exact": 1}[space], Protocol: 2, MaxRetries: -1, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.Close() })
	keys := keyTexts(uids)
	return operations{
		"alloc": func(ctx context.Context) error {
			pipeline := c.Pipeline()
			for _, key := range keys {
				pipeline.Incr(ctx, key)
			}
			return errorOf(pipeline.Exec(ctx))
		},
		"read": func(ctx context.Context) error {
			if len(keys) == 1 {
				return c.Get(ctx, keys[0]).Err()
			}
			return c.MGet(ctx, keys...).Err()
		},
	}
}

func connectGRPC(t testing.TB, n *meteredNode, space string, uids []uint64) operations {
	options := []kitex.Option{kitex.WithHostPorts(n.rpc), kitex.WithGRPCConnPoolSize(1), kitex.WithConnectTimeout(time.Minute)}
	numbers, differences, generators := seq.MustNewClient("seqsvr", options...), seqsync.MustNewClient("seqsvr", options...), ids.MustNewClient("seqsvr", options...)
	checked := func(reply interface{ GetFailures() []*seqpb.Failure }, err error) error {
		if err == nil && len(reply.GetFailures()) > 0 {
			return fmt.Errorf("a key failed: %s", reply.GetFailures()[0].Message)
		}
		return err
	}
	last := make([]uint64, len(uids))
	return operations{
		"alloc": func(ctx context.Context) error {
			return checked(numbers.Alloc(ctx, &seqpb.AllocRequest{Space: space, Uids: uids}))
		},
		"read": func(ctx context.Context) error {
			return checked(numbers.Current(ctx, &seqpb.CurrentRequest{Space: space, Uids: uids}))
		},
		"diff": func(ctx context.Context) error {
			return checked(differences.Diff(ctx, &seqpb.DiffRequest{Space: space, Uids: uids, Last: last}))
		},
		"gaps": func(ctx context.Context) error {
			return errorOf(numbers.Gaps(ctx, &seqpb.GapsRequest{Space: space, Uids: uids}))
		},
		"ids": func(ctx context.Context) error {
			return errorOf(generators.New(ctx, &seqpb.NewIdsRequest{Kind: "snowflake", Count: uint32(len(uids))}))
		},
	}
}

func connectHTTP(t testing.TB, n *meteredNode, space string, uids []uint64) operations {
	c := &http.Client{Transport: &http.Transport{}}
	t.Cleanup(c.CloseIdleConnections)
	post := func(path string, request map[string]any) func(context.Context) error {
		body, _ := json.Marshal(request)
		return func(context.Context) error {
			reply, err := fetch(c.Post("http://"+n.http+path, "application/json", bytes.NewReader(body)))
			if bytes.Contains(reply, []byte(`"error"`)) {
				return fmt.Errorf("a key failed: %.300s", reply)
			}
			return err
		}
	}
	keys := map[string]any{"space": space, "keys": keyTexts(uids)}
	return operations{
		"alloc": post("/v1/alloc", keys),
		"read":  post("/v1/current", keys),
		"diff":  post("/v1/diff", map[string]any{"space": space, "keys": keyTexts(uids), "last": make([]int, len(uids))}),
		"gaps":  post("/v1/gaps", keys),
		"ids":   post("/v1/ids/snowflake", map[string]any{"count": len(uids)}),
	}
}

// connectCallers connects the callers, and takes a first number for each of their keys.
func connectCallers(t testing.TB, callers, keysEach int, connect func(uids []uint64) operations) []operations {
	all := make([]operations, callers)
	for caller := range all {
		uids := make([]uint64, keysEach)
		for i := range uids {
			uids[i] = uint64(1 + caller*keysEach + i)
		}
		all[caller] = connect(uids)
		testenv.Must(t, all[caller]["alloc"](t.Context()))
	}
	return all
}

// callConcurrently lets the callers make the given number of calls between them.
func callConcurrently(t testing.TB, callers []operations, operation string, calls int) {
	var made atomic.Int64
	var running sync.WaitGroup
	for _, caller := range callers {
		running.Go(func() {
			for made.Add(1) <= int64(calls) {
				if err := caller[operation](t.Context()); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	running.Wait()
}

// BenchmarkCallCost reports the node's CPU time and commits for each call. With 1,000 keys, 8 callers run.
func BenchmarkCallCost(b *testing.B) {
	for _, processors := range []int{1, 2} {
		b.Run(fmt.Sprint("processors=", processors), func(b *testing.B) {
			n := startMeteredNode(b, processors)
			for _, space := range []string{"uid", "exact"} {
				for _, size := range []struct{ keys, callers int }{{1, costCallers}, {1000, 8}} {
					for _, protocol := range costProtocols {
						b.Run(fmt.Sprintf("space=%s/keys=%d/via=%s", space, size.keys, protocol.name), func(b *testing.B) {
							callers := connectCallers(b, size.callers, size.keys, func(uids []uint64) operations { return protocol.connect(b, n, space, uids) })
							benchmarkOperations(b, n, callers, space == "exact")
						})
					}
				}
			}
		})
	}
}

// IDs are counted in an exact space, so they are measured only beside it.
func benchmarkOperations(b *testing.B, n *meteredNode, callers []operations, withIDs bool) {
	for _, operation := range []string{"alloc", "read", "diff", "gaps", "ids"} {
		if callers[0][operation] == nil || operation == "ids" && !withIDs {
			continue
		}
		b.Run("op="+operation, func(b *testing.B) {
			commits := n.commits(b)
			timeCalls(b, n.pid, callers, operation)
			b.ReportMetric((n.commits(b)-commits)/float64(b.N), "commits/op")
		})
	}
}

func timeCalls(b *testing.B, server int, callers []operations, operation string) {
	before := cpuOf(server)
	b.ResetTimer()
	callConcurrently(b, callers, operation, b.N)
	b.StopTimer()
	b.ReportMetric(float64((cpuOf(server)-before).Microseconds())/float64(b.N), "server-µs/op")
}

// BenchmarkRedisCost gives Redis the load of an allocation and of a read for one key. With appendonly, it syncs every write.
func BenchmarkRedisCost(b *testing.B) {
	for _, appendonly := range []string{"no", "yes"} {
		redis := servers.StartRedis(b, "--appendonly", appendonly, "--appendfsync", "always")
		callers := connectCallers(b, costCallers, 1, func(uids []uint64) operations { return connectRedis(b, &meteredNode{redis: redis.Addr}, "uid", uids) })
		for _, operation := range []string{"alloc", "read"} {
			b.Run("appendonly="+appendonly+"/op="+operation, func(b *testing.B) { timeCalls(b, redis.PID(), callers, operation) })
		}
	}
}
