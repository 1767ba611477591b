package cutover

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
)

// switching simulates a proxy that switches servers while the client's connection stays open.
type switching struct {
	net.Conn
	second net.Conn
	moved  *atomic.Bool
}

func (s switching) current() net.Conn {
	if s.moved.Load() {
		return s.second
	}
	return s.Conn
}

func (s switching) Read(b []byte) (int, error)  { return s.current().Read(b) }
func (s switching) Write(b []byte) (int, error) { return s.current().Write(b) }

func TestScanFailsWhenProxySwitchesServers(t *testing.T) {
	var moved atomic.Bool
	second, err := net.Dial("tcp", servers.StartRedis(t).Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	c := redis.NewClient(&redis.Options{Addr: servers.StartRedis(t).Addr, Protocol: 2, Dialer: func(_ context.Context, network, addr string) (net.Conn, error) {
		first, err := net.Dial(network, addr)
		return switching{first, second, &moved}, err
	}})
	defer c.Close()
	for _, want := range []error{nil, ErrServerChanged} {
		err := Pinned(t.Context(), c, func(conn *redis.Conn) error {
			moved.Store(want != nil)
			return conn.Scan(t.Context(), 0, "*", 10).Err()
		})
		if !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestScanFailsAfterRestartEvenWithoutINFO(t *testing.T) {
	server := servers.StartRedis(t, "--rename-command", "INFO", "")
	c := redis.NewClient(&redis.Options{Addr: server.Addr}) // the client retries by default
	defer c.Close()
	for _, restart := range []bool{false, true} {
		err := Pinned(t.Context(), c, func(conn *redis.Conn) error {
			if restart {
				server.Kill()
				server.Again()
			}
			return conn.Scan(t.Context(), 0, "*", 10).Err()
		})
		if (err != nil) != restart {
			t.Errorf("restart %v: got %v", restart, err)
		}
	}
}
