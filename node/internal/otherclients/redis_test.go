package otherclients

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testenv"
)

// tally parses the output of the test clients. Each line has the form "CLIENT/MODE KEY NUMBER".
type tally struct {
	t      *testing.T
	mu     sync.Mutex
	issued map[string]string
	keys   map[string]map[string]int
}

const rooms = 6

func (y *tally) add(line string) {
	y.mu.Lock()
	defer y.mu.Unlock()
	name, number, _ := strings.Cut(line, " ")
	if other, seen := y.issued[number]; seen {
		y.t.Errorf("%s and %s both got %s", other, name, number)
	}
	y.issued[number] = name
	if y.keys[name] == nil {
		y.keys[name] = map[string]int{}
	}
	key, _, _ := strings.Cut(number, " ")
	y.keys[name][key]++
}

// await waits until each client has incremented every key two more times. One increment is not
// enough, because its reply may have been sent before the node failed.
func (y *tally) await(when string, names []string) {
	y.t.Helper()
	y.mu.Lock()
	y.keys = map[string]map[string]int{}
	y.mu.Unlock()
	start := time.Now()
	for names = slices.Clone(names); len(names) > 0; time.Sleep(50 * time.Millisecond) {
		if time.Since(start) > waitTimeout {
			y.t.Fatalf("%s: no progress of %q", when, names)
		}
		y.mu.Lock()
		names = slices.DeleteFunc(names, func(name string) bool {
			for room := range rooms {
				if y.keys[name][fmt.Sprint("room:", room)] < 2 {
					return false
				}
			}
			return true
		})
		y.mu.Unlock()
	}
	y.t.Logf("%s: all clients continued within %v", when, time.Since(start).Round(time.Second))
}

// documentedModes returns a CLIENT/MODE name for each client and mode listed in
// docs/reference/redis.md.
func documentedModes(t *testing.T) (names []string) {
	page, err := os.ReadFile("../../../docs/reference/redis.md")
	must(t, err)
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, " | "); len(cells) == 4 && strings.HasPrefix(cells[1], "Plain") {
			for mode := range strings.SplitSeq(cells[1], ", ") {
				names = append(names, strings.Fields(cells[0])[1]+"/"+strings.ToLower(mode))
			}
		}
	}
	if len(names) == 0 {
		t.Fatal("the reference has no table of clients")
	}
	return names
}

func runGoRedis(t *testing.T, addr, token string, printed func(string)) {
	const timeout = 2 * time.Second
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for mode, c := range map[string]redis.UniversalClient{
		"plain":    redis.NewClient(&redis.Options{Addr: addr, Password: token, ReadTimeout: timeout}),
		"sentinel": redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "chat", SentinelAddrs: []string{addr}, Password: token, SentinelPassword: token, ReadTimeout: timeout}),
		"cluster":  redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, Password: token, ReadTimeout: timeout, ClusterStateReloadInterval: time.Second}),
	} {
		running.Go(func() {
			defer c.Close()
			for i := 0; t.Context().Err() == nil; i++ {
				key := fmt.Sprint("room:", i%rooms)
				if n, err := c.Incr(t.Context(), key).Result(); err == nil {
					printed(fmt.Sprint("go-redis/", mode, " ", key, " ", n))
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
}

// The clients use the settings from docs/reference/redis.md. Except for redis-py, each client is
// configured with only one address, that of the node which the test stops.
func TestRedisClientsSurviveNodeFailure(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata")))
	needs(t, "/usr/bin/python3", "-c", "import redis")
	needs(t, "npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "--ignore-scripts", "--prefer-offline")
	needs(t, "go", "-C", filepath.Join(dir, "rueidis"), "mod", "download", "github.com/redis/rueidis", "golang.org/x/sys")
	build(t, "go", "-C", filepath.Join(dir, "rueidis"), "build", "-o", "program", ".")
	nodes, token := startProcesses(t)
	all := documentedModes(t)
	failingOver := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return strings.HasSuffix(name, "/plain") })
	issued := map[string]string{}
	for i, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			y := &tally{t: t, issued: issued, keys: map[string]map[string]int{}}
			node, env := nodes[i], []string{"SEQ_TOKEN=" + token}
			run(t, env, y.add, "node", filepath.Join(dir, "clients.mjs"), node.RedisAddr)
			run(t, env, y.add, filepath.Join(dir, "rueidis/program"), node.RedisAddr)
			run(t, env, y.add, "/usr/bin/python3", "testdata/redis_py.py", node.RedisAddr, nodes[2].RedisAddr)
			runGoRedis(t, node.RedisAddr, token, y.add)
			y.await("at the start", all)
			must(t, fault.inject(node))
			y.await("without the node", failingOver)
			must(t, fault.heal(node))
			y.await("after its return", all)
		})
	}

	c := redis.NewClient(&redis.Options{Addr: nodes[2].RedisAddr, Password: token, ReadTimeout: waitTimeout})
	defer c.Close()
	if n, err := c.Wait(t.Context(), 1, 0).Result(); n != 1 || err != nil {
		t.Errorf("WAIT with three stores: got %d, %v; want 1", n, err)
	}
}
