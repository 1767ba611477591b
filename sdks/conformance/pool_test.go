//go:build linux

package conformance

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// inOwnNetwork runs the test again in a network with its own /etc/hosts. It reports whether this is that second run.
func inOwnNetwork(t *testing.T, bin string) bool {
	const marker = "CONFORMANCE_OWN_NETWORK"
	if os.Getenv(marker) != "" {
		return true
	}
	if os.Getuid() != 0 {
		t.Skip("needs root")
	}
	hosts := filepath.Join(t.TempDir(), "hosts")
	must(t, os.WriteFile(hosts, nil, 0o644))
	const script = `ip link set lo up; mount --bind "$0" /etc/hosts; mount -t tmpfs none /dev/shm; exec "$@"`
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "sh", "-ec", script, hosts, os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1", "SEQSVR_BIN="+bin)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return false
}

// testPool is a Set of one store, and a pool whose members all start from one folder.
type testPool struct {
	t        *testing.T
	bin, dir string
	members  map[int]*child.Process
	// env has the variables of the application's file.
	env map[string]string
}

const poolName, poolMembersMax = "seq.pool.test", 6

func startPool(t *testing.T, bin string) *testPool {
	p := &testPool{t: t, bin: bin, dir: filepath.Join(cluster.MemoryDir(t), "cluster"), members: map[int]*child.Process{}, env: map[string]string{}}
	// The common name keeps the addresses of stopped members, as an outdated DNS record would.
	hosts := "127.0.0.1 localhost\n"
	for i := 1; i <= poolMembersMax; i++ {
		hosts += fmt.Sprintf("127.0.1.%d m%[1]d.%s\n127.0.1.%[1]d %[2]s\n", i, poolName)
	}
	must(t, os.WriteFile("/etc/hosts", []byte(hosts), 0o644))
	output(t, nil, bin+"/seqsvr", "init", "--stores", "st1=127.0.0.1", "--pool", poolName, "--data", "data", "--out", p.dir)
	settings := []string{"--config", p.dir + "/st1/storesvr.yaml", "--lease-ttl=10s", "--raft-timeout=1s", "--sections=64"}
	output(t, nil, append([]string{bin + "/storesvr", "create"}, settings...)...)
	must(t, child.StartFor(t, exec.Command(bin+"/storesvr", settings...)).WaitReady(t.Context()))
	p.start(1, 2)
	p.seqctl("user add app --role allocate --env " + p.dir + "/app.env")
	text, err := os.ReadFile(p.dir + "/app.env")
	must(t, err)
	for line := range strings.FieldsSeq(string(text)) {
		name, value, _ := strings.Cut(line, "=")
		p.env[name] = value
	}
	return p
}

func (p *testPool) seqctl(args string) string {
	return output(p.t, nil, "sh", "-c", fmt.Sprintf(". %s/admin/env; %s/seqctl --timeout 1m %s", p.dir, p.bin, args))
}

// start starts members at once. Each has a host name and a loopback address of its own, in place of a machine.
func (p *testPool) start(members ...int) {
	for _, i := range members {
		line := fmt.Sprintf("hostname m%d; exec %s/allocsvr --config %s/pool/allocsvr.yaml", i, p.bin, p.dir)
		for kind, port := range map[string]int{"rpc": 7100, "admin": 7130, "redis": 7379, "http": 7180} {
			line += fmt.Sprintf(" --%s-listen 127.0.1.%d:%d", kind, i, port)
		}
		p.members[i] = child.StartFor(p.t, exec.Command("unshare", "--uts", "sh", "-ec", line))
	}
	for _, i := range members {
		must(p.t, p.members[i].WaitReady(p.t.Context()))
	}
	p.seqctl("rebalance")
	testenv.Eventually(p.t, patience, "all members to serve", func() bool {
		return strings.Count(p.seqctl("nodes"), " serving ") == len(p.members)
	})
}

func (p *testPool) stop(members ...int) {
	var stopping sync.WaitGroup
	for _, i := range members {
		member := p.members[i]
		delete(p.members, i)
		stopping.Go(func() {
			if err := member.Stop(p.t.Context(), syscall.SIGTERM); err != nil {
				p.t.Errorf("member %d: %v", i, err)
			}
		})
	}
	stopping.Wait()
}

// allocator takes a number of a uid with a request ID.
type allocator func(uid int, requestID string) (int64, error)

// clients returns a new client of each SDK, which knows only the application's file.
func (p *testPool) clients(drivers []*driver) map[string]allocator {
	t, env := p.t, p.env
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	sdk, err := client.Dial(ctx, strings.Split(env["SEQ_SERVER"], ","),
		client.WithCAFile(env["SEQ_CA"]), client.WithToken(env["SEQ_TOKEN"]), client.WithClusterID(env["SEQ_CLUSTER_ID"]), client.WithBudget(patience/2))
	must(t, err)
	t.Cleanup(func() { sdk.Close() })
	all := map[string]allocator{"go": func(uid int, requestID string) (int64, error) {
		sum := sha256.Sum256([]byte(requestID))
		result, err := sdk.Alloc(context.Background(), client.UID(uint64(uid)), client.WithRequestID([16]byte(sum[:])))
		return result.First, err
	}}
	for _, d := range drivers {
		s := d.open(t, fields{
			"urls": strings.Split(env["SEQ_URLS"], ","), "ca": env["SEQ_CA"], "token": env["SEQ_TOKEN"], "cluster_id": env["SEQ_CLUSTER_ID"],
			"timeout_ms": patience.Milliseconds() / 2,
		}).in("uid")
		s.ok("watch", fields{"keys": []string{"0"}}, nil) // A member with a watch takes longer to stop.
		s.awaitValue("0", 0)
		all[d.name] = func(uid int, requestID string) (int64, error) {
			m := s.call("alloc", fields{"key": strconv.Itoa(uid), "request_id": requestID})
			if m.Error != nil {
				return 0, fmt.Errorf("%v", m)
			}
			var result struct {
				First int64 `json:"first,string"`
			}
			err := json.Unmarshal(m.OK, &result)
			return result.First, err
		}
	}
	return all
}

func TestPoolScalesUnderLoad(t *testing.T) {
	needSDKs(t)
	bin := testenv.Binaries(t, "seqsvr", "seqctl", "storesvr", "allocsvr")
	if !inOwnNetwork(t, bin) {
		return
	}
	p, drivers := startPool(t, bin), startDriverOfEachLanguage(t)

	// Each caller has a uid in a section of its own, and must get 1, 2, 3 and so on.
	type caller struct {
		sdk  string
		uid  int
		last atomic.Int64
	}
	var callers []*caller
	var load sync.WaitGroup
	loading, endLoad := context.WithCancel(t.Context())
	defer load.Wait()
	defer endLoad()
	for name, alloc := range p.clients(drivers) {
		for range 8 {
			c := &caller{sdk: name, uid: 256 * (len(callers) + 1)}
			callers = append(callers, c)
			load.Go(func() {
				for want := int64(1); loading.Err() == nil; want++ {
					if got, err := alloc(c.uid, fmt.Sprint("call-", want)); err != nil || got != want {
						t.Errorf("%s: uid %d got %d, want %d: %v", name, c.uid, got, want, err)
						endLoad()
					}
					c.last.Store(want)
					time.Sleep(10 * time.Millisecond)
				}
			})
		}
	}
	awaitCalls := func() {
		for _, c := range callers {
			enough := c.last.Load() + 5
			testenv.Eventually(t, patience, "more calls of "+c.sdk, func() bool { return c.last.Load() >= enough || t.Failed() })
		}
	}
	awaitCalls()
	p.start(3, 4, 5, 6)
	awaitCalls()
	p.stop(1, 2, 3, 4, 5)
	awaitCalls()
	endLoad()
	load.Wait()

	// New clients find the last member, which has every request ID from the start on.
	clients := p.clients(drivers)
	for _, c := range callers {
		for want := int64(1); want <= c.last.Load()+1 && !t.Failed(); want++ {
			if got, err := clients[c.sdk](c.uid, fmt.Sprint("call-", want)); err != nil || got != want {
				t.Errorf("%s: the retry of call %d for uid %d got %d: %v", c.sdk, want, c.uid, got, err)
			}
		}
	}
}
