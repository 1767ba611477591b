package deploytest_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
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
		backups := func() int { return strings.Count(node.log.String(), "backup made") }
		before := backups()
		n.run("seqctl advance 1 --to 1000")
		n.await("two more backups", func() bool { return backups() >= before+2 })
		n.run("seqctl alloc 1", "1001")
		if log := node.log.String(); strings.Contains(log, "too many open files") || !strings.Contains(log, `"open files limit": 256`) {
			n.Error("want evictions that name the limit, and no failure to open a file")
		}
	})
}
