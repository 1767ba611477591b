//go:build linux

package conformance

import (
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const (
	redisPort = "27379"
	// rooms is the number of keys that each Redis client increments in turn.
	rooms = 6
	// redisStallMax is how soon a Sentinel client must continue. It is checked only with SEQ_LONG,
	// because it needs a quiet machine.
	redisStallMax = 10 * time.Second
)

// wantSeeds has the results of Seeds.java. Those that do not throw are the results on Redis.
var wantSeeds = map[string]string{
	"Spring.set":                    "[5001, 5011, 5011]",
	"Spring.setIfAbsent":            "[true, false, 5001]",
	"Spring.serialized":             "throws FAILED value is not an integer",
	"RedisAtomicLong.new":           "[0, 1, 11]",
	"RedisAtomicLong.initialValue":  "[5001, 5001, 6000]",
	"RedisAtomicLong.lower":         "throws ERR the counter is at 5001 already",
	"RedisAtomicLong.compareAndSet": "throws ERR WATCH is not supported",
	"RAtomicLong.set":               "[5001, 5001, 5011, 6000]",
	"RAtomicLong.compareAndSet":     "[false, true, false, 5001]",
	"RAtomicLong.setIfLess":         "throws FAILED EVALSHA is refused",
	"RBucket.setIfAbsent":           "[true, 5001]",
	"RIdGenerator.tryInit":          "throws FAILED EVALSHA is refused",
}

// javaClients is the JVM of sdks/java/redis-clients, and what it has printed.
type javaClients struct {
	t  *testing.T
	mu sync.Mutex
	// issued maps "KEY NUMBER" to the client that got it.
	issued, seeds map[string]string
	counts        map[string]int
}

func startJavaClients(t *testing.T, c *testCluster, addrs []string) *javaClients {
	dir := t.TempDir()
	trust := filepath.Join(dir, "trust.p12")
	output(t, nil, "keytool", "-J-XX:-UsePerfData", "-importcert", "-noprompt", "-file", c.ca(), "-keystore", trust, "-storepass", "changeit")
	cmd := exec.Command("java", append([]string{
		"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
		"-Djavax.net.ssl.trustStore=" + trust, "-Djavax.net.ssl.trustStorePassword=changeit",
		"-jar", "../java/redis-clients/target/redis-clients.jar",
	}, addrs...)...)
	j := &javaClients{t: t, issued: map[string]string{}, seeds: map[string]string{}, counts: map[string]int{}}
	cmd.Env, cmd.Stdout = append(os.Environ(), "SEQ_TOKEN="+c.token), child.Lines(j.record)
	child.StartFor(t, cmd)
	return j
}

func (j *javaClients) record(line string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	name, rest, _ := strings.Cut(line, " ")
	if name == "seed" {
		seed, result, _ := strings.Cut(rest, " ")
		j.seeds[seed] = result
		return
	}
	if other, seen := j.issued[rest]; seen {
		j.t.Errorf("%s and %s both got %s", other, name, rest)
	}
	j.issued[rest] = name
	j.counts[name]++
}

// await waits until each client has incremented every key, and returns how long the slowest took.
// It does not count a client's first number, whose reply may have been sent earlier.
func (j *javaClients) await(when string, names []string) time.Duration {
	j.t.Helper()
	j.mu.Lock()
	clear(j.counts)
	j.mu.Unlock()
	start, took := time.Now(), map[string]time.Duration{}
	testenv.EventuallySucceeds(j.t, 3*patience, func() error { // the JVM starts slowly on a busy machine
		j.mu.Lock()
		defer j.mu.Unlock()
		for _, name := range names {
			if took[name] == 0 && j.counts[name] > rooms {
				took[name] = time.Since(start).Round(10 * time.Millisecond)
			}
		}
		if len(took) < len(names) {
			return fmt.Errorf("%s: of %q, only these continued: %v", when, names, took)
		}
		return nil
	})
	j.t.Logf("%s: %v", when, took)
	return slices.Max(slices.Collect(maps.Values(took)))
}

func (j *javaClients) checkSeeds() {
	j.mu.Lock()
	defer j.mu.Unlock()
	for name, want := range wantSeeds {
		if !strings.HasPrefix(j.seeds[name], want) {
			j.t.Errorf("%s: got %q, want %q", name, j.seeds[name], want)
		}
	}
}

// documentedJavaModes returns a CLIENT/MODE name for each Java client in docs/reference/redis.md.
func documentedJavaModes(t *testing.T) (names []string) {
	page, err := os.ReadFile("../../docs/reference/redis.md")
	must(t, err)
	for line := range strings.Lines(string(page)) {
		cells := strings.Split(line, " | ")
		if len(cells) != 4 || !strings.HasSuffix(cells[0], "(Java)") {
			continue
		}
		for mode := range strings.SplitSeq(cells[1], ", ") {
			names = append(names, strings.Fields(cells[0])[1]+"/"+strings.ToLower(mode))
		}
	}
	if len(names) == 0 {
		t.Fatal("the reference lists no Java clients")
	}
	return names
}

func (n *testNode) redisAddr() string { return net.JoinHostPort(n.host, redisPort) }

func (c *testCluster) sentinel(n *testNode) *redis.SentinelClient {
	return redis.NewSentinelClient(&redis.Options{Addr: n.redisAddr(), Password: c.token, TLSConfig: c.tls()})
}

// agreedMaster waits until all nodes name the same master, and know each other.
func (c *testCluster) agreedMaster() (master *testNode) {
	testenv.Eventually(c.t, patience, "the nodes to agree on a master", func() bool {
		named := map[string]int{}
		for _, n := range c.nodes {
			s := c.sentinel(n)
			fields := s.Master(c.t.Context(), "mymaster").Val()
			s.Close()
			if fields["num-other-sentinels"] == fmt.Sprint(len(c.nodes)-1) {
				named[fields["ip"]]++
			}
		}
		for _, n := range c.nodes {
			if named[n.host] == len(c.nodes) {
				master = n
			}
		}
		return master != nil
	})
	return master
}

// expectNoEvents fails the test if any node publishes a change of master within a minute.
func (c *testCluster) expectNoEvents() {
	var listening sync.WaitGroup
	for _, n := range c.nodes {
		listening.Go(func() {
			s := c.sentinel(n)
			defer s.Close()
			events := s.Subscribe(c.t.Context(), "+switch-master")
			defer events.Close()
			if _, err := events.Receive(c.t.Context()); err != nil {
				c.t.Errorf("subscribing at %s: %v", n.name, err)
			}
			if event, err := events.ReceiveTimeout(c.t.Context(), time.Minute); !os.IsTimeout(err) {
				c.t.Errorf("%s of a healthy cluster published %v, %v", n.name, event, err)
			}
		})
	}
	listening.Wait()
}

// TestNodeFailuresWithJavaRedisClients fails the Sentinel master, which all Sentinel clients use.
// The first master is also the first Sentinel in their lists, and the plain clients' node.
func TestNodeFailuresWithJavaRedisClients(t *testing.T) {
	bin := currentBinaries(t)
	if !slices.Contains(strings.Fields(os.Getenv("SEQ_SDKS")), "java") {
		t.Skip("SEQ_SDKS does not select java")
	}
	needOwnNetwork(t)
	quiet := os.Getenv("SEQ_LONG") != ""
	c := startFailoverCluster(t, bin)
	first := c.agreedMaster()
	addrs := []string{first.redisAddr()}
	for _, n := range c.nodes {
		if n != first {
			addrs = append(addrs, n.redisAddr())
		}
	}
	all := documentedJavaModes(t)
	failingOver := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return strings.HasSuffix(name, "/plain") })
	j := startJavaClients(t, c, addrs)
	j.await("at the start", all)
	j.checkSeeds()
	if quiet {
		c.expectNoEvents()
	}

	signal := func(s syscall.Signal) func(*testNode) {
		return func(n *testNode) { must(t, n.process.Signal(s)) }
	}
	frozen := fault{"frozen", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)}
	cutOff := fault{"cut off", c.cutOff, func(*testNode) { output(t, nil, "iptables", "-F", "OUTPUT") }}
	killed := fault{"killed", c.kill, c.start}
	faults := []fault{frozen, cutOff, killed}
	if quiet { // the nodes take turns as the master, so this gives each node each fault
		faults = append(faults, cutOff, killed, frozen, killed, frozen, cutOff)
	}
	for _, f := range faults {
		master := c.agreedMaster()
		f.inject(master)
		// A node that is cut off serves its own keys until its lease ends, but not all of the rooms.
		stall := j.await(master.name+" "+f.name, failingOver)
		if quiet && stall > redisStallMax {
			t.Errorf("with the master %s, a client stalled for %v", f.name, stall)
		}
		f.heal(master)
		c.awaitReady()
		c.awaitStatus(readPath, c.token, http.StatusOK)
		j.await("after its return", all)
	}
}
