package deploytest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	balancer    = "10.0.1.1"
	viaBalancer = asAdmin + "SEQ_SERVER=" + balancer + ":7100; "
)

func TestClusterWorksWhenOnlyHAProxyIsReachable(t *testing.T) {
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip("needs haproxy")
	}
	isolated(t, func(n *network) {
		steps := n.blocks("Bootstrap a cluster")
		steps[0] = strings.TrimSpace(steps[0]) + " --hosts " + balancer
		n.follow(steps)
		// Drop packets addressed directly to the nodes, so that only the load balancer is
		// reachable.
		n.run(`ip addr flush dev lan; ip link add wan type veth peer name wan netns 10.0.0.4
			ip netns exec 10.0.0.4 sh -c 'echo 0 > /proc/sys/net/ipv4/ip_forward'
			ip -n 10.0.0.4 addr add 10.0.1.1/24 dev wan; ip -n 10.0.0.4 link set wan up
			ip addr add 10.0.1.2/24 dev wan; ip link set wan up; ip route add default via 10.0.1.1`)
		n.must(os.WriteFile(filepath.Join(n.dir, "haproxy.cfg"), []byte(n.blocks("Load balancers and port mappings")[0]), 0o600))
		n.start(on("10.0.0.4", "haproxy -n 200 -f haproxy.cfg"))

		var log testenv.LogBuffer
		c := n.dialAsApp(balancer+":7100", client.WithLogger(slog.New(slog.NewTextHandler(&log, nil))))
		n.fails(viaBalancer+"seqctl --relay never --timeout 1s current 1", "error")
		n.awaitOwners(c, 3)
		checkEveryProtocol(n, c)
		checkSeqctl(n)

		// No call may fail during a rolling restart, not even a call relayed through the restarting
		// node.
		l := n.startLoad(c)
		for _, p := range n.nodes {
			stop(p)
			awaitReady(p.start())
			l.awaitAll()
		}
		l.lossy.Store(true)
		n.lose(0)
		t.Logf("lost n1: all keys served again after %v", l.awaitAll())
		if got := strings.Count(log.String(), "relaying"); got != 1 {
			t.Errorf("the SDK logged the relay %d times:\n%s", got, log.String())
		}

		// Without a quorum, the remaining node fails its health check but must still report the
		// cause.
		l.stop()
		n.lose(1)
		n.eventually("! " + on("10.0.0.3", "seqsvr health --config cluster/n3/seqsvr.yaml"))
		n.run("sleep 1.5") // wait for two failed HAProxy health checks
		n.eventually(viaBalancer + "seqctl status 2>&1 | grep 'no quorum'")
	})
}

func checkEveryProtocol(n *network, c *client.Client) {
	ctx, cancel := context.WithTimeout(n.Context(), waitTimeout)
	defer cancel()
	token := n.read("app.token")
	grpc, err := rpc.Dialer{TLS: n.tls(), Token: func() string { return token }}.Seq(balancer + ":7100")
	n.must(err)
	defer grpc.Close()
	rdb := redis.NewClient(&redis.Options{Addr: balancer + ":7379", Password: token, TLSConfig: n.tls()})
	defer rdb.Close()
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: n.tls()}}
	var keys []string
	for i := range keyCount {
		key := fmt.Sprint(uid(i))
		keys = append(keys, key)
		bySDK, err := c.Alloc(ctx, client.UID(uid(i)))
		n.must(err)
		byGRPC, err := grpc.Alloc(ctx, &seqpb.AllocRequest{Uids: []uint64{uid(i)}})
		n.must(err)
		byRedis, err := rdb.Incr(ctx, key).Result()
		n.must(err)
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+balancer+":7180/v1/alloc", strings.NewReader(`{"key":"`+key+`"}`))
		n.must(err)
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := web.Do(req)
		n.must(err)
		var byHTTP struct{ First int64 }
		n.must(json.NewDecoder(resp.Body).Decode(&byHTTP))
		resp.Body.Close()
		if got := fmt.Sprint(bySDK.First, byGRPC.First[0], byRedis, byHTTP.First); got != "1 2 3 4" {
			n.Errorf("key %s over the SDK, gRPC, Redis and HTTP: %s", key, got)
		}
	}
	out := n.run(viaBalancer + "seqctl -o json alloc " + strings.Join(keys, " "))
	if strings.Count(out, `"first":5,`) != keyCount || strings.Count(out, "relaying") != 1 {
		n.Errorf("seqctl alloc:\n%s", out)
	}
}

func checkSeqctl(n *network) {
	n.run("echo 77,500 > counters.csv")
	for _, step := range [][]string{
		{"status", "leader"},
		{"nodes", "n3"},
		{"version", "n3"},
		{"route 1000", "10.0.0."},
		{"-o json diff 1000=1", `"missing":4`},
		{"gaps 1000"},
		{"advance 78 --to 9"},
		{"import counters.csv"},
		{"export", "77,500", "78,9"},
		{"id new snowflake"},
		{"space add inbox:name"},
		{"space list", "inbox"},
		{"set list", "s1"},
		{"user add ops --role read", "seq_"},
		{"user remove ops"},
		{"lease"},
		{"drain n2"},
		{"undrain n2"},
		{"rebalance"},
		{"audit", "drain", "admin"},
		{"backup all.seqbackup"},
		{"verify all.seqbackup"},
		{"restore all.seqbackup --merge --yes"},
	} {
		if out := n.run(viaBalancer+"seqctl --timeout 30s "+step[0], step[1:]...); strings.Count(out, "relaying") > 1 {
			n.Errorf("seqctl %s noted the relay more than once:\n%s", step[0], out)
		}
	}
}
