//go:build linux

package conformance

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var benchRounds = flag.Int("rounds", 0, "how many times TestThroughput measures each client; 0 skips it")

const (
	benchCallers  = 64
	benchDuration = 3 * time.Second
	// The first round warms up for longer, for the just-in-time compilers.
	firstWarmUp, laterWarmUp = 5 * time.Second, 500 * time.Millisecond
)

type measurement struct {
	Numbers    float64 `json:"numbers"`
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpu_seconds"`
}

func (m measurement) rate() float64 { return m.Numbers / m.Seconds }

// microseconds returns the client's CPU time for each number.
func (m measurement) microseconds() float64 { return 1e6 * m.CPUSeconds / m.Numbers }

func median(all []measurement) measurement {
	slices.SortFunc(all, func(a, b measurement) int { return cmp.Compare(a.rate(), b.rate()) })
	return all[len(all)/2]
}

// benchmark measures a client with so many callers.
type benchmark func(callers int, warmUp time.Duration) measurement

type contestant struct {
	name                  string
	seqsvr, redis         benchmark
	ours, alone, withWait []measurement
}

// TestThroughput prints a table of each SDK's rate on an exact space, beside that of the language's
// Redis client, and its figures with one caller. It asserts no rate. The clients take turns, so that
// they meet the same machine.
func TestThroughput(t *testing.T) {
	if *benchRounds == 0 {
		t.Skip("a benchmark: use scripts/bench-sdks")
	}
	c := startClusterIn(t, t.TempDir(), currentBinaries(t), 3, 0) // the rates must include the disk
	primary := startRedis(t, c)
	all := []*contestant{goContestant(t, c, primary)}
	for _, language := range languages() {
		options := c.options()
		options["no_hook"] = true // like the Go client
		s := startDriver(t, language).open(t, options)
		measure := func(op string) benchmark {
			return func(callers int, warmUp time.Duration) (m measurement) {
				s.ok(op, fields{
					"callers": callers, "warmup_ms": warmUp.Milliseconds(), "duration_ms": benchDuration.Milliseconds(),
					"prefix": s.key(""), "addr": primary.Options().Addr, "ca": c.ca(),
				}, &m)
				return m
			}
		}
		all = append(all, &contestant{name: language, seqsvr: measure("bench"), redis: measure("bench_redis")})
	}
	warmUp := firstWarmUp
	for range *benchRounds {
		for _, e := range all {
			e.ours = append(e.ours, e.seqsvr(benchCallers, warmUp))
			e.alone = append(e.alone, e.seqsvr(1, warmUp))
			e.withWait = append(e.withWait, e.redis(benchCallers, warmUp))
		}
		warmUp = laterWarmUp
	}
	fmt.Println("| SDK | Numbers per second | Relative to Go | Client CPU per number | Redis with `WAIT`, per second " +
		"| One caller, per second | One caller, CPU per number |\n|---|--:|--:|--:|--:|--:|--:|")
	for _, e := range all {
		m, alone := median(e.ours), median(e.alone)
		fmt.Printf("| %s | %.0f | %.2f | %.0f µs | %.0f | %.0f | %.0f µs |\n", e.name, m.rate(), m.rate()/median(all[0].ours).rate(),
			m.microseconds(), median(e.withWait).rate(), alone.rate(), alone.microseconds())
	}
}

// TestThroughputOfRouting prints the rate of one batching client with discovery, relative to that without.
func TestThroughputOfRouting(t *testing.T) {
	if *benchRounds == 0 {
		t.Skip("a benchmark: use sdks/conformance/run -v -run OfRouting -rounds 5")
	}
	c := startCluster(t, currentBinaries(t), 3)
	for _, language := range languages() {
		d := startDriver(t, language)
		for _, space := range []string{exact, "conv"} {
			results := map[bool][]measurement{}
			warmUp := firstWarmUp
			for i := range 2 * *benchRounds {
				discovery := i%4 == 0 || i%4 == 3 // A drift of the machine's speed favours neither.
				s := d.open(t, c.options().with(fields{"no_hook": true, "discovery": discovery})).in(space)
				var m measurement
				s.ok("bench", fields{
					"callers": benchCallers, "warmup_ms": warmUp.Milliseconds(), "duration_ms": 1000, "prefix": language,
				}, &m)
				results[discovery], warmUp = append(results[discovery], m), laterWarmUp
			}
			on, off := median(results[true]), median(results[false])
			t.Logf("%s in %s: %.2f times %.0f numbers per second; %.0f instead of %.0f µs of CPU each", language, space,
				on.rate()/off.rate(), off.rate(), on.microseconds(), off.microseconds())
		}
	}
}

// startRedis starts a primary and two replicas, with TLS and an fsync for every write.
func startRedis(t *testing.T, c *testCluster) *redis.Client {
	const port = "27400"
	for i, n := range c.nodes {
		files := c.dir + "/" + n.name + "/" + n.name
		cmd := exec.Command("redis-server", "--bind", n.host, "--port", "0", "--tls-port", port, "--save", "", "--dir", t.TempDir(),
			"--tls-cert-file", files+".crt", "--tls-key-file", files+".key", "--tls-ca-cert-file", c.ca(), "--tls-auth-clients", "no",
			"--tls-replication", "yes", "--repl-diskless-sync-delay", "0", "--protected-mode", "no",
			"--appendonly", "yes", "--appendfsync", "always")
		if i > 0 {
			cmd.Args = append(cmd.Args, "--replicaof", c.nodes[0].host, port)
		}
		child.StartFor(t, cmd)
	}
	primary := redis.NewClient(&redis.Options{Addr: c.nodes[0].host + ":" + port, TLSConfig: c.tls(), PoolSize: benchCallers})
	t.Cleanup(func() { primary.Close() })
	testenv.Eventually(t, patience, "the Redis replicas", func() bool {
		return strings.Count(primary.Info(t.Context(), "replication").Val(), "state=online") == 2
	})
	return primary
}

func goContestant(t *testing.T, c *testCluster, primary *redis.Client) *contestant {
	sdk := c.goSDK()
	return &contestant{
		name: "go",
		seqsvr: measureGo(t, func(ctx context.Context, key string) error {
			_, err := sdk.Alloc(ctx, client.Name(exact, key))
			return err
		}),
		redis: measureGo(t, func(ctx context.Context, key string) error {
			_, err := primary.Pipelined(ctx, func(p redis.Pipeliner) error {
				p.Incr(ctx, key)
				p.Do(ctx, "WAIT", 1, 1000)
				return nil
			})
			return err
		}),
	}
}

func measureGo(t *testing.T, allocate func(context.Context, string) error) benchmark {
	return func(count int, warmUp time.Duration) measurement {
		var numbers atomic.Int64
		var done atomic.Bool
		var callers sync.WaitGroup
		defer callers.Wait()
		defer done.Store(true)
		for i := range count {
			callers.Go(func() {
				for key := fmt.Sprint("go:", i); !done.Load(); numbers.Add(1) {
					if err := allocate(context.Background(), key); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		time.Sleep(warmUp)
		numbers.Store(0)
		start, cpu := time.Now(), cpuTime(t)
		time.Sleep(benchDuration)
		return measurement{float64(numbers.Load()), time.Since(start).Seconds(), (cpuTime(t) - cpu).Seconds()}
	}
}

func cpuTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
