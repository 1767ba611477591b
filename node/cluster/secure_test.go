package cluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func startSecure(t *testing.T, ca *certstest.Authority) *Cluster {
	t.Helper()
	c := StartFor(t, Options{
		Name: ca.Cluster(), Redis: "127.0.0.1:0", HTTP: "127.0.0.1:0",
		Store: func(s *node.StoreConfig) { s.Certs = ca.Own(s.ID) },
		Alloc: func(a *node.AllocConfig) { a.Certs = ca.Own(a.Node) },
	})
	return c
}

func redisClient(addr string, secure *tls.Config) *goredis.Client {
	return goredis.NewClient(&goredis.Options{
		Addr: addr, TLSConfig: secure, Protocol: 2, MaxRetries: -1,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}

func TestEveryPortIsSecuredByCertificates(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	c := startSecure(t, ca)
	at := c.Endpoints()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	alice := ca.Client(ca.Of("alice", time.Hour))

	sdk, err := client.Dial(ctx, c.Addrs(), client.WithTLS(alice))
	must(t, err)
	defer sdk.Close()
	if r, err := sdk.Alloc(ctx, client.UID(42)); err != nil || r.First != 1 {
		t.Errorf("sdk: %+v %v", r, err)
	}
	r := redisClient(at.Redis, alice)
	defer r.Close()
	if n, err := r.Incr(ctx, "42").Result(); err != nil || n != 2 {
		t.Errorf("redis: %d %v", n, err)
	}
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: alice, DisableKeepAlives: true}}
	if rep, err := web.Get("https://" + at.HTTP + "/v1/current?key=42"); err != nil || rep.StatusCode != http.StatusOK {
		t.Errorf("http: %v %v", rep, err)
	} else {
		rep.Body.Close()
	}
	admin, err := rpc.Dialer{TLS: alice}.Admin(at.RPC)
	must(t, err)
	defer admin.Close()
	if s, err := admin.Status(ctx, &seqpb.StatusRequest{}); err != nil || len(s.Sets) != 1 {
		t.Errorf("administration: %v %v", s, err)
	}

	// Clients without a certificate are rejected, even though there are no users yet.
	if sdk, err := client.Dial(ctx, c.Addrs(), client.WithTLS(ca.Client())); err == nil {
		sdk.Close()
		t.Error("the sdk is served without a certificate")
	}
	stranger := redisClient(at.Redis, ca.Client())
	defer stranger.Close()
	if err := stranger.Incr(ctx, "42").Err(); err == nil {
		t.Error("redis is served without a certificate")
	}

	// Clients without TLS are rejected.
	soon, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	if sdk, err := client.Dial(soon, c.Addrs()); err == nil {
		sdk.Close()
		t.Error("the sdk is served without TLS")
	}
	plain := redisClient(at.Redis, nil)
	defer plain.Close()
	if err := plain.Ping(ctx).Err(); err == nil {
		t.Error("redis is served without TLS")
	}
	if rep, err := web.Get("http://" + at.HTTP + "/v1/current?key=42"); err == nil {
		rep.Body.Close()
		if rep.StatusCode == http.StatusOK {
			t.Error("http is served without TLS")
		}
	}
}

// This test rotates the CA in three steps: trust the new CA, issue certificates from it, and stop
// trusting the old CA. Clients allocate throughout, over both existing and new connections.
func TestCertificatesAreReplacedWithoutAFailedCall(t *testing.T) {
	testenv.Slow(t)
	ca, next := certstest.New(t, "prod"), certstest.New(t, "prod")
	c := startSecure(t, ca)
	renewed := next.Client(next.Of("alice", time.Hour))
	if _, err := client.Dial(within(t, 300*time.Millisecond), c.Addrs(), client.WithTLS(renewed)); err == nil {
		t.Fatal("a foreign authority is trusted")
	}
	both := slices.Concat(ca.PEM(), next.PEM())
	alice := ca.Client(ca.Of("alice", time.Hour))
	alice.RootCAs.AppendCertsFromPEM(next.PEM())
	var shows atomic.Pointer[tls.Config]
	shows.Store(alice)
	trust := &tls.Config{RootCAs: alice.RootCAs, GetClientCertificate: func(q *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return shows.Load().GetClientCertificate(q)
	}}

	ctx := within(t, 30*time.Second)
	stop := make(chan struct{})
	var calls atomic.Int64
	var callers sync.WaitGroup
	for i := range uint64(4) {
		callers.Go(func() {
			for last := int64(0); ; {
				sdk, err := client.Dial(ctx, c.Addrs(), client.WithTLS(trust))
				if err != nil {
					t.Errorf("caller %d cannot connect: %v", i, err)
					return
				}
				for range 1 + 2000*(i%2) {
					r, err := sdk.Alloc(ctx, client.UID(i))
					if err != nil || r.First != last+1 {
						t.Errorf("caller %d, after %d: %+v %v", i, last, r, err)
					}
					last = r.First
					calls.Add(1)
				}
				sdk.Close()
				select {
				case <-stop:
					return
				default:
				}
			}
		})
	}
	nodes := []string{"n1", "n2", "n3", "a1", "a2"}
	for _, step := range []func(){
		func() { ca.Trust(both) },
		func() {
			for _, n := range nodes {
				pem, err := next.Node(n, []string{"127.0.0.1"}, time.Hour)
				must(t, err)
				ca.Write(n, pem)
			}
			shows.Store(renewed)
		},
		func() { ca.Trust(next.PEM()) },
	} {
		step()
		select {
		case <-time.After(1200 * time.Millisecond): // nodes check their certificate files once a second
		case <-ctx.Done():
		}
	}
	close(stop)
	callers.Wait()
	t.Logf("%d calls", calls.Load())
	sdk, err := client.Dial(ctx, c.Addrs(), client.WithTLS(next.Client(next.Of("bob", time.Hour))))
	if err != nil {
		t.Fatalf("the new authority has not taken over: %v", err)
	}
	sdk.Close()
}

// A client certificate acts as a login for the user named in it. Unknown names are rejected.
func TestClientCertificateAuthenticatesUser(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	c := startSecure(t, ca)
	at, ctx := c.Endpoints(), within(t, 60*time.Second)
	boss, ann, eve := ca.Client(ca.Of("boss", time.Hour)), ca.Client(ca.Of("ann", time.Hour)), ca.Client(ca.Of("eve", time.Hour))
	admin, err := rpc.Dialer{TLS: boss}.Admin(at.RPC)
	must(t, err)
	defer admin.Close()
	for _, u := range []*seqpb.User{{Name: "boss", Role: "admin"}, {Name: "ann", Role: "allocate"}} {
		if rep, err := admin.UserAdd(ctx, &seqpb.UserAddRequest{User: u}); err != nil || rep.Refusal != nil {
			t.Fatalf("%s: %v, %v", u.Name, rep.GetRefusal(), err)
		}
	}
	sdk, err := client.Dial(ctx, c.Addrs(), client.WithTLS(ann))
	must(t, err)
	defer sdk.Close()
	if _, err := sdk.Alloc(ctx, client.UID(42)); err != nil {
		t.Errorf("ann: %v", err)
	}
	if _, err := sdk.Advance(ctx, client.UID(42), 100); !errors.Is(err, client.ErrUnauthorized) {
		t.Errorf("ann, who allocates, raises a counter: %v", err)
	}
	for name, secure := range map[string]*tls.Config{"eve": eve, "nobody": ca.Client()} {
		if _, err := client.Dial(ctx, c.Addrs(), client.WithTLS(secure)); !errors.Is(err, client.ErrUnauthorized) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, secure := range map[string]*tls.Config{"ann": ann, "eve": eve} {
		r := redisClient(at.Redis, secure)
		for _, key := range []string{"42", "25600", "51200"} {
			if err := r.Incr(ctx, key).Err(); (err == nil) != (name == "ann") {
				t.Errorf("redis, %s: %v", name, err)
			}
		}
		r.Close()
		web := &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
		rep, err := web.Get("https://" + at.HTTP + "/v1/status")
		must(t, err)
		rep.Body.Close()
		if (rep.StatusCode == http.StatusOK) != (name == "ann") {
			t.Errorf("http, %s: %d", name, rep.StatusCode)
		}
	}
}

// Nodes that start without their volumes know only the initial administrator.
func TestOnlyAnOpenSetRefusesAnUnknownTokenForGood(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, closed := range []bool{true, false} {
		ca := certstest.New(t, "prod")
		c, err := Start(Options{
			Name: ca.Cluster(), Dir: MemoryDir(t), Stores: 1, Allocs: 1, LeaseTTL: LeaseTTL,
			Store: func(s *node.StoreConfig) { s.Certs, s.InitialAdmin, s.MayHaveLostData = ca.Own(s.ID), "admin", closed },
			Alloc: func(a *node.AllocConfig) { a.Certs = ca.Own(a.Node) },
		})
		must(t, err)
		t.Cleanup(c.Kill)
		testenv.Eventually(t, time.Minute, "the node to learn the state of its Set", func() bool {
			return c.Alloc(0).Guard().Ready() == nil && c.Alloc(0).Guard().Closed() == closed
		})
		sdk, err := client.Dial(within(t, 3*time.Second), c.Addrs(), client.WithTLS(ca.Client()), client.WithToken("seq_of_the_real_cluster"), client.WithOfflineStart())
		if closed {
			must(t, err)
			sdk.Close()
		} else if !errors.Is(err, client.ErrUnauthorized) {
			t.Errorf("an open Set answers with %v", err)
		}
	}
}
