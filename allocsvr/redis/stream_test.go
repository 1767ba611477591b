package redis

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// inBothServingModes runs a test once with event loops, where available, and once with a goroutine
// per connection.
func inBothServingModes(t *testing.T, test func(t *testing.T, cfg Config)) {
	t.Run("loop", func(t *testing.T) { test(t, Config{}) })
	t.Run("stream", func(t *testing.T) { test(t, Config{streams: true}) })
}

func TestTLSConnectionsAreServed(t *testing.T) {
	web := httptest.NewTLSServer(nil)
	web.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := newCounters()
	s, err := Serve(tls.NewListener(ln, &tls.Config{Certificates: web.TLS.Certificates}), Config{Local: l, Forward: fakeForward{l}, Spaces: terms.DefaultSpaces})
	if err != nil {
		t.Fatal(err)
	}
	trusts := web.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
	trusts.ServerName = "example.com"
	c := newClient(t, s, goredis.Options{TLSConfig: trusts})
	ctx := context.Background()
	for i := range 3 {
		if n, err := c.Incr(ctx, "room").Result(); n != int64(i+1) || err != nil {
			t.Errorf("%d %v", n, err)
		}
	}
	if v, err := c.MGet(ctx, "room", "none").Result(); err != nil || v[0] != "3" {
		t.Errorf("%v %v", v, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := s.Stop(ctx); err != nil {
		t.Error(err)
	}
}
