package cluster

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// A user who has exceeded the rate limit is rejected on every protocol, for reads as well as
// allocations.
func TestRateLimitAppliesToEveryProtocol(t *testing.T) {
	testenv.Slow(t)
	o := Options{Allocs: 1}
	o.Stores, o.Redis, o.HTTP = 1, "127.0.0.1:0", "127.0.0.1:0"
	c := start(t, o)
	at, ctx := c.Endpoints(), within(t, 30*time.Second)
	u := usersOf(t, at.RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	slow := u.add(&seqpb.User{Name: "slow", Role: "allocate", Rate: 1})

	conn, err := rpc.Dialer{}.Seq(at.RPC)
	must(t, err)
	defer conn.Close()
	mine := access.WithToken(ctx, slow)
	uids := []uint64{42}
	// One large call is allowed, but uses up the user's quota for the next minute.
	if _, err := conn.Alloc(mine, &seqpb.AllocRequest{Uids: uids, Counts: []uint32{1000}}); err != nil {
		t.Fatal(err)
	}
	for name, call := range map[string]func() error{
		"Alloc":   func() error { _, err := conn.Alloc(mine, &seqpb.AllocRequest{Uids: uids}); return err },
		"Current": func() error { _, err := conn.Current(mine, &seqpb.CurrentRequest{Uids: uids}); return err },
		"Gaps":    func() error { _, err := conn.Gaps(mine, &seqpb.GapsRequest{Uid: 42}); return err },
		"WatchKeys": func() error {
			w, err := conn.WatchKeys(mine, &seqpb.WatchKeysRequest{Uids: uids})
			if err == nil {
				_, err = w.Recv()
			}
			return err
		},
	} {
		if err := call(); status.CodeOf(err) != seqpb.Code_CODE_BUSY {
			t.Errorf("gRPC, %s: %v", name, err)
		}
	}
	r := redisClient(at.Redis, nil)
	defer r.Close()
	for _, command := range [][]any{{"INCR", "42"}, {"MGET", "42"}} {
		p := r.Pipeline()
		p.Do(ctx, "AUTH", slow)
		reply := p.Do(ctx, command...)
		if _, err := p.Exec(ctx); err == nil || !strings.Contains(reply.Err().Error(), "rate") {
			t.Errorf("Redis, %v: %v", command, reply.Err())
		}
	}
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, body := range map[string]string{"/v1/alloc": `{"space":"uid","key":"42"}`, "/v1/ids/snowflake": `{}`} {
		q, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+at.HTTP+path, strings.NewReader(body))
		must(t, err)
		q.Header.Set("Authorization", "Bearer "+slow)
		rep, err := web.Do(q)
		must(t, err)
		rep.Body.Close()
		if rep.StatusCode != http.StatusTooManyRequests {
			t.Errorf("HTTP, %s: %d", path, rep.StatusCode)
		}
	}
}
