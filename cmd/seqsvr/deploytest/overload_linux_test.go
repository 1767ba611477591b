package deploytest_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// startAlone starts a single node on the test's own loopback.
func (n *network) startAlone(wrapper, flags string) *process {
	n.run("mount -t tmpfs none /dev/shm")
	node := n.start(wrapper + " seqsvr run --data data " + flags)
	awaitReady(node)
	return node
}

func TestConnectionsLeaveDescriptorsForTheStore(t *testing.T) {
	isolated(t, func(n *network) {
		const limited = "prlimit --nofile=256"
		n.run(limited+" seqsvr run --data data --check-config", "warning: the limit of 256 open files allows only 192 connections")
		node := n.startAlone(limited, "--backup-dir backups --backup-every 1s")
		for i := range 300 {
			for _, port := range []struct{ addr, ask, want string }{
				{"127.0.0.1:7379", "INCR visits\r\n", fmt.Sprintf(":%d\r\n", i+1)},
				{"127.0.0.1:7180", "GET /v1/current?key=1 HTTP/1.1\r\nHost: localhost\r\n\r\n", "HTTP/1.1 200 OK\r\n"},
				{"127.0.0.1:7100", "", ""},
			} {
				c, err := net.Dial("tcp", port.addr)
				n.must(err)
				defer c.Close()
				if port.ask == "" {
					continue
				}
				n.must(c.SetDeadline(time.Now().Add(waitTimeout)))
				_, err = c.Write([]byte(port.ask))
				n.must(err)
				if got, err := bufio.NewReader(c).ReadString('\n'); got != port.want {
					n.Fatalf("connection %d to %s: %q, %v", i, port.addr, got, err)
				}
			}
		}
		backups := func() int { return strings.Count(node.Log(), "backup made") }
		before := backups()
		n.run("seqctl advance 1 --to 1000")
		n.await("two more backups", func() bool { return backups() >= before+2 })
		n.run("seqctl alloc 1", "1001")
		if log := node.Log(); strings.Contains(log, "too many open files") || !strings.Contains(log, `"open files limit": 256`) {
			n.Error("want evictions that name the limit, and no failure to open a file")
		}
	})
}

func TestNodeShedsManyKeyReadsInsteadOfRunningOutOfMemory(t *testing.T) {
	isolated(t, func(n *network) {
		node := n.startAlone("prlimit --data=2000000000", "")
		names, keys := make([]string, 30_000), make([]client.Key, 30_000)
		for i := range names {
			names[i] = strconv.Itoa(i)
			keys[i] = client.Name("conv", names[i])
		}
		body, err := json.Marshal(map[string]any{"space": "conv", "keys": names})
		n.must(err)
		var served, refused atomic.Int32
		overHTTP := func() {
			resp, err := http.Post("http://127.0.0.1:7180/v1/current", "application/json", bytes.NewReader(body))
			if err != nil {
				n.Error(err)
				return
			}
			defer resp.Body.Close()
			reply, err := io.ReadAll(resp.Body)
			switch {
			case err == nil && resp.StatusCode == http.StatusOK:
				served.Add(1)
			case resp.StatusCode == http.StatusTooManyRequests && resp.Header.Get("Retry-After") != "" && bytes.Contains(reply, []byte(`"may_have_allocated":false`)):
				refused.Add(1)
			default:
				n.Errorf("%s, %v, %v: %.200s", resp.Status, resp.Header, err, reply)
			}
		}
		mget := fmt.Sprintf("*10001\r\n$4\r\nMGET\r\n%s", strings.Repeat("$4\r\ncold\r\n", 10_000))
		overRedis := func(readReply bool) {
			c, err := net.Dial("tcp", "127.0.0.1:7379")
			if err != nil {
				n.Error(err)
				return
			}
			defer c.Close()
			_, err = io.WriteString(c, mget)
			if err == nil && readReply {
				var line string
				line, err = bufio.NewReader(c).ReadString('\n')
				if line != "*10000\r\n" && !strings.HasPrefix(line, "-TRYAGAIN") {
					n.Errorf("MGET: %q", line)
				}
			}
			if err != nil {
				n.Error(err)
			}
		}

		overHTTP()
		if served.Load() != 1 {
			n.Fatal("an idle node refuses a valid request")
		}
		sdk, err := client.Dial(n.Context(), []string{"127.0.0.1:7100"})
		n.must(err)
		defer sdk.Close()
		n.await("a refusal", func() bool {
			var calls sync.WaitGroup
			for i := range 60 {
				calls.Go(overHTTP)
				calls.Go(func() { overRedis(i%2 == 0) })
			}
			ctx, cancel := context.WithTimeout(n.Context(), waitTimeout)
			defer cancel()
			if _, err := sdk.CurrentMany(ctx, keys); err != nil {
				n.Errorf("the SDK does not get through: %v", err)
			}
			calls.Wait()
			return refused.Load() > 0 || n.Failed()
		})
		n.eventually("curl -sf 127.0.0.1:7180/metrics | grep -x 'seqsvr_keys_in_flight 0'")
		n.Logf("%d served, %d refused, %s", served.Load(), refused.Load(), n.run(fmt.Sprintf("grep VmHWM /proc/%d/status", node.PID())))
		stop(node)
	})
}
