package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type application struct {
	addr                   atomic.Pointer[string]
	others                 []string
	given                  atomic.Int64
	calls, refused, failed atomic.Int64
	got                    map[string][]int64
}

func (a *application) use(addr string) { a.addr.Store(&addr) }

var applicationKeys = testenv.SharedRand(1)

func (a *application) run(ctx context.Context) {
	c := map[string]*goredis.Client{}
	for ctx.Err() == nil {
		at := *a.addr.Load()
		if c[at] == nil {
			c[at] = goredis.NewClient(&goredis.Options{Addr: at, MaxRetries: -1})
			defer c[at].Close()
		}
		key := fmt.Sprint("im:seq:", applicationKeys.IntN(4))
		switch n, err := c[at].Incr(context.Background(), key).Result(); {
		case err == nil:
			a.got[key] = append(a.got[key], n)
			a.given.Add(1)
		case strings.Contains(err.Error(), "not an integer"):
			a.refused.Add(1)
		default:
			a.failed.Add(1)
			if len(a.others) > 0 {
				a.use(a.others[(slices.Index(a.others, at)+1)%len(a.others)])
			}
			time.Sleep(10 * time.Millisecond)
		}
		a.calls.Add(1)
	}
}

// withApplications runs the callback while the clients send requests. It returns the number of
// requests that failed.
func withApplications(t *testing.T, apps []*application, do func()) (failed int64) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	for _, a := range apps {
		wg.Go(func() { a.run(ctx) })
	}
	awaitProgress(t, apps)
	do()
	awaitProgress(t, apps)
	cancel()
	wg.Wait()
	for _, a := range apps {
		failed += a.failed.Swap(0)
	}
	return failed
}

func awaitProgress(t *testing.T, apps []*application) {
	for _, a := range apps {
		awaitMore(t, &a.calls, 5)
	}
}

func awaitMore(t *testing.T, count *atomic.Int64, more int64) {
	t.Helper()
	want := count.Load() + more
	testenv.Eventually(t, time.Minute, "the application makes progress", func() bool { return count.Load() >= want })
}

func numbersOf(apps []*application) map[string][]int64 {
	all := map[string][]int64{}
	for _, a := range apps {
		for key, got := range a.got {
			all[key] = append(all[key], got...)
		}
	}
	return all
}

// countMissing returns how many numbers were skipped, and fails the test if a number was issued
// twice.
func countMissing(t *testing.T, apps []*application) (missing int64) {
	t.Helper()
	for key, got := range numbersOf(apps) {
		slices.Sort(got)
		for i := range got[1:] {
			if got[i] == got[i+1] {
				t.Fatalf("%s: %d was given twice", key, got[i])
			}
		}
		missing += got[len(got)-1] - int64(len(got))
		t.Logf("%s: %d numbers, the last one is %d", key, len(got), got[len(got)-1])
	}
	return missing
}

func TestMigrationFromRedisAndRollbackSucceedUnderLoad(t *testing.T) {
	testenv.Long(t)
	old := servers.StartRedis(t, "--appendonly", "yes")
	// Use a long lease, so that a killed node restarts before its keys are reassigned, which would
	// leave a gap.
	p := startProcesses(t, ProcessOptions{Redis: true, LeaseTTL: 20 * time.Second})
	// Each seqctl command that this test runs must appear in the cutover guide.
	page, err := os.ReadFile("../../docs/use/replace-redis.md")
	must(t, err)
	seqctl := func(line string) {
		t.Helper()
		if !strings.Contains(string(page), "$ seqctl cutover "+line+"\n") {
			t.Errorf("docs/use/replace-redis.md does not have %q", line)
		}
		c := exec.Command("sh", "-c", "seqctl cutover "+strings.ReplaceAll(line, "10.0.0.5:6379", old.Addr))
		c.Env = append(os.Environ(), "PATH="+p.opts.Bin+":"+os.Getenv("PATH"), "SEQ_SERVER="+strings.Join(p.Addrs(), ","))
		begin := time.Now()
		out, err := c.CombinedOutput()
		t.Logf("$ seqctl cutover %s (%v)\n%s", line, time.Since(begin).Round(time.Millisecond), out)
		must(t, err)
	}
	apps := make([]*application, 6)
	for i := range apps {
		apps[i] = &application{got: map[string][]int64{}}
		apps[i].use(old.Addr)
	}
	straggler := apps[5]

	failed := withApplications(t, apps, func() {
		seqctl("start --redis 10.0.0.5:6379 --pattern 'im:seq:*'")
		for i, a := range apps[:5] {
			a.use(p.Allocs[i%2].RedisAddr)
			awaitProgress(t, apps)
		}
		for range 2 {
			refused := straggler.refused.Load()
			seqctl("here --yes")
			if awaitProgress(t, apps); straggler.refused.Load() == refused {
				t.Error("the old server still counts")
			}
			seqctl("back")
		}
	})
	if missing := countMissing(t, apps); missing != 0 || failed != 0 {
		t.Fatalf("%d numbers are missing, %d calls failed", missing, failed)
	}

	failed = withApplications(t, apps, func() {
		ctx := t.Context()
		seqctl("here --yes")
		must(t, p.Allocs[1].Restart(ctx))
		awaitProgress(t, apps)
		must(t, old.Stop(t.Context(), os.Interrupt))
		time.Sleep(time.Second)
		old.Again()
		awaitProgress(t, apps)
		seqctl("back")
		restarted := make(chan error)
		go func() { restarted <- p.Allocs[0].Restart(ctx) }()
		seqctl("here --yes")
		must(t, <-restarted)
	})
	missing := countMissing(t, apps)
	t.Logf("%d numbers are missing, %d calls failed", missing, failed)
	if missing > failed {
		t.Errorf("more numbers are missing than calls failed")
	}

	failed = withApplications(t, apps[:5], func() {
		seqctl("end --yes")
		old.Kill()
		awaitProgress(t, apps[:5])
	})
	if now := countMissing(t, apps); now != missing || failed != 0 {
		t.Errorf("%d numbers more are missing, %d calls failed", now-missing, failed)
	}
}
