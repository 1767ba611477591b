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

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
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
	names = slices.Clone(names)
	took := testenv.EventuallySucceeds(y.t, waitTimeout, func() error {
		y.mu.Lock()
		defer y.mu.Unlock()
		names = slices.DeleteFunc(names, func(name string) bool {
			for room := range rooms {
				if y.keys[name][fmt.Sprint("room:", room)] < 2 {
					return false
				}
			}
			return true
		})
		if len(names) > 0 {
			return fmt.Errorf("%s: no progress of %q", when, names)
		}
		return nil
	})
	y.t.Logf("%s: all clients continued within %v", when, took.Round(time.Second))
}

// documentedModes returns a CLIENT/MODE name for each client and mode listed in
// docs/reference/redis.md. The suite in sdks/conformance runs those for Java.
func documentedModes(t *testing.T) (names []string) {
	page, err := os.ReadFile("../../../docs/reference/redis.md")
	must(t, err)
	for line := range strings.Lines(string(page)) {
		if cells := strings.Split(line, " | "); len(cells) == 4 && strings.HasPrefix(cells[1], "Plain") && !strings.HasSuffix(cells[0], "(Java)") {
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

// agreedMaster waits until all nodes know each other and name the same master, and returns its index.
func agreedMaster(t *testing.T, nodes []*cluster.Process, token string) int {
	var master int
	testenv.Eventually(t, waitTimeout, "the nodes to agree on a master", func() bool {
		named := map[string]int{}
		for _, node := range nodes {
			s := redis.NewSentinelClient(&redis.Options{Addr: node.RedisAddr, Password: token})
			fields := s.Master(t.Context(), "mymaster").Val()
			s.Close()
			if fields["num-other-sentinels"] == fmt.Sprint(len(nodes)-1) {
				named[fields["ip"]+":"+fields["port"]]++
			}
		}
		master = slices.IndexFunc(nodes, func(node *cluster.Process) bool { return named[node.RedisAddr] == len(nodes) })
		return master >= 0
	})
	return master
}

// The clients use the settings from docs/reference/redis.md. Except for redis-py, each client is
// configured with only one address, that of the Sentinel master, which the test stops.
func TestRedisClientsSurviveNodeFailure(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.NeedPythonModule(t, "redis")
	testenv.NeedGoModules(t, "testdata/rueidis", ".")
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata")))
	must(t, os.Symlink(testenv.NodeModules(t), filepath.Join(dir, "node_modules"))) // ES modules ignore NODE_PATH
	build(t, "go", "-C", filepath.Join(dir, "rueidis"), "build", "-o", "program", ".")
	nodes, token := startProcesses(t)
	all := documentedModes(t)
	failingOver := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return strings.HasSuffix(name, "/plain") })
	issued := map[string]string{}
	for _, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			y := &tally{t: t, issued: issued, keys: map[string]map[string]int{}}
			at := agreedMaster(t, nodes, token)
			node, other, env := nodes[at], nodes[(at+1)%len(nodes)], []string{"SEQ_TOKEN=" + token}
			run(t, env, y.add, "node", filepath.Join(dir, "clients.mjs"), node.RedisAddr)
			run(t, env, y.add, filepath.Join(dir, "rueidis/program"), node.RedisAddr)
			run(t, env, y.add, "/usr/bin/python3", "testdata/redis_py.py", node.RedisAddr, other.RedisAddr)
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
