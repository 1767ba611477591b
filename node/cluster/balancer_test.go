package cluster

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// This test runs the HAProxy configuration from docs/reference/redis.md, with only the addresses
// changed.
func TestRedisClientSurvivesNodeLossBehindHAProxy(t *testing.T) {
	testenv.Long(t)
	program, err := exec.LookPath("haproxy")
	if err != nil {
		t.Skip("haproxy is not on the PATH: Debian's package of that name has it")
	}
	page, err := os.ReadFile("../../docs/reference/redis.md")
	must(t, err)
	text := regexp.MustCompile("(?s)```\n(defaults.*?)```").FindSubmatch(page)
	if text == nil {
		t.Fatal("there is no balancer on the page")
	}
	p := startProcesses(t, ProcessOptions{Redis: true, LeaseTTL: lease.DefaultTTL})
	addr := testenv.FreeAddr(t)
	addresses := []string{":6379", addr}
	for i, m := range p.Allocs[:2] {
		_, port, _ := net.SplitHostPort(m.HTTPAddr)
		addresses = append(addresses, fmt.Sprintf("10.0.0.%d:7379 port 7180", i+1), m.RedisAddr+" port "+port)
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	must(t, os.WriteFile(file, []byte(strings.NewReplacer(addresses...).Replace(string(text[1]))), 0o600))
	child.StartFor(t, exec.Command(program, "-db", "-f", file))
	r := goredis.NewClient(&goredis.Options{Addr: addr})
	defer r.Close()
	var last int64
	incr := func(what string) {
		t.Helper()
		testenv.EventuallySucceeds(t, time.Minute, func() error {
			n, err := r.Incr(t.Context(), "im:seq:channel:7").Result()
			if err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			if n <= last {
				t.Fatalf("%s: %d after %d", what, n, last)
			}
			last = n
			return nil
		})
	}
	incr("at first")
	for _, m := range p.Allocs[:2] {
		must(t, m.Kill())
		incr("without " + m.ID)
		must(t, m.StartReady(t.Context()))
	}
}
