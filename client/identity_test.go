package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
)

func TestDialEnvTakesItsSettingsFromTheEnvironment(t *testing.T) {
	for _, c := range []struct{ servers, id, ca, want string }{
		{" a:1, ", "id-1", "", ""},
		{"a:1", "id-2", "", "not id-2"},
		{"a:1", "", "absent.pem", "absent.pem"},
		{"", "", "", "SEQ_SERVER is not set"},
	} {
		t.Setenv("SEQ_SERVER", c.servers)
		t.Setenv("SEQ_CLUSTER_ID", c.id)
		t.Setenv("SEQ_CA", c.ca)
		synctest.Test(t, func(t *testing.T) {
			cl, err := client.DialEnv(t.Context(), client.WithTransport(newFake("a:1")))
			if err == nil {
				defer cl.Close()
			}
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("%+v: got %v", c, err)
			}
		})
	}
}

func TestDialWithCachedRoutesWaitsOnlyForASeedThatNamesAnotherCluster(t *testing.T) {
	for _, c := range []struct {
		name, want     string
		latency, takes time.Duration
	}{
		{name: "a distant seed", latency: 300 * time.Millisecond, want: "id-2", takes: 3 * time.Second},
		{name: "a silent seed", latency: time.Hour, want: "id-1", takes: 500 * time.Millisecond},
	} {
		t.Run(c.name, func(t *testing.T) {
			cache := client.WithRouteCache(filepath.Join(t.TempDir(), "routes"))
			synctest.Test(t, func(t *testing.T) {
				first := dial(t, newFake("a:1"), cache)
				synctest.Wait()
				if err := first.Close(); err != nil {
					t.Fatal(err)
				}
				other := newFake("seed:1")
				other.change(func() { other.ID = "id-2" })
				transport := client.WithTransport(besideOld{newFake("a:1"), other})
				identify := client.WithIdentify(func(ctx context.Context, _ string) string {
					if pause(ctx, c.latency) != nil {
						return ""
					}
					return "id-2"
				})
				began := time.Now()
				cl, err := client.Dial(t.Context(), []string{"seed:1"}, transport, identify, client.WithSeed(1), cache)
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				if id, took := cl.Routes().ClusterID, time.Since(began); id != c.want || took != c.takes {
					t.Errorf("the client uses %s after %v, want %s after %v", id, took, c.want, c.takes)
				}
			})
		})
	}
}

// besideOld reaches two running clusters, which have different addresses.
type besideOld struct{ old, other *fakeCluster }

func (b besideOld) Dial(addr string, cluster func() string) (frames.Conn, error) {
	if b.other.nodes[addr] != nil {
		return b.other.Dial(addr, cluster)
	}
	return b.old.Dial(addr, cluster)
}

func TestOfflineStartConnectsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake("a:1")
		f.change(func() { f.nodes["a:1"].down = true })
		start := func(ctx context.Context, opts ...client.Option) (*client.Client, error) {
			return client.Dial(ctx, []string{"a:1"}, append(opts, client.WithTransport(f), client.WithLogger(slog.New(slog.DiscardHandler)))...)
		}
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		_, plain := start(t.Context())
		if _, err := start(cancelled, client.WithOfflineStart()); err == nil || plain == nil {
			t.Fatalf("a cancelled start got %v, and one without the option %v", err, plain)
		}
		var clients []*client.Client
		for _, id := range []string{"", "id-2"} {
			c, err := start(t.Context(), client.WithOfflineStart(), client.WithClusterID(id))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Alloc(t.Context(), client.UID(1)); !errors.Is(err, client.ErrUnavailable) || c.Err() == nil {
				t.Errorf("before the cluster answers: got %v", err)
			}
			clients = append(clients, c)
		}
		f.change(func() { f.nodes["a:1"].down = false })
		time.Sleep(time.Minute)
		var subscriptions int
		f.change(func() { subscriptions = f.nodes["a:1"].watches })
		if r, err := clients[0].Alloc(t.Context(), client.UID(1)); err != nil || r.First != 1 || subscriptions != 1 {
			t.Errorf("got %+v, %v, with %d subscriptions to the routes", r, err, subscriptions)
		}
		if _, err := clients[1].Alloc(t.Context(), client.UID(1)); !strings.Contains(fmt.Sprint(err), "not id-2") {
			t.Errorf("the client of another cluster got %v", err)
		}
	})
}
