package conformance

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func (f *fixture) limitJumps(t *testing.T, space string, limit uint64) {
	t.Helper()
	rep, err := f.conn.SpaceSet(t.Context(), &seqpb.SpaceSetRequest{Space: &seqpb.Space{Name: space, MaxJump: limit}, Setting: status.SettingMaxJump})
	if err != nil || rep.Refusal != nil {
		t.Fatal(rep, err)
	}
	f.awaitNodes(t, "the limit", func(a *node.Alloc) bool {
		sp, _ := a.Routes().Load().Space(space)
		return sp.MaxJump == terms.Seq(limit)
	})
}

// audited returns the audit entries about a key.
func (f *fixture) audited(t *testing.T, key string) (entries []string) {
	rep, err := f.conn.Events(t.Context(), &seqpb.EventsRequest{})
	must(t, err)
	fingerprint := sha256.Sum256([]byte("conv\x00" + key))
	for _, e := range rep.Events {
		if e.Kind == "advance" && e.About == fmt.Sprintf("conv #%x", fingerprint[:16]) {
			entries = append(entries, e.User+" "+e.Detail)
		}
	}
	return entries
}

func TestEveryProtocolLimitsAndAuditsJumps(t *testing.T) {
	f := start(t)
	const limit = 2_000_000
	f.limitJumps(t, "conv", limit)
	operator := users[slices.IndexFunc(users, func(u user) bool { return u.name == "operate" })]
	var jumped []string
	for _, at := range places {
		for _, p := range protocols {
			keys, owner := f.keys(t, "conv", at, 1)
			f.seed(t, "conv", keys, 57)
			c := call{user: operator, op: "advance", space: "conv", keys: keys, owner: owner, arg: 57 + limit + 1}
			if _, err := p.do(t.Context(), f, c); err == nil || !strings.Contains(err.Error(), "from 57 to 2000058 exceeds the max_jump") {
				t.Errorf("%s, %s: %v", p.name, at, err)
			}
			c.arg--
			f.expect(t, p, c, outcome{ok, []uint64{c.arg}, 1})
			jumped = append(jumped, keys[0])
		}
	}
	want := []string{"operate refused by max_jump: from 57 to 2000058", "operate from 57 to 2000057"}
	for _, key := range jumped {
		testenv.EventuallySucceeds(t, waitTimeout, func() error {
			if got := f.audited(t, key); !slices.Equal(got, want) {
				return fmt.Errorf("%s: %q", key, got)
			}
			return nil
		})
	}

	t.Run("only operators can force", func(t *testing.T) {
		keys, _ := f.keys(t, "conv", otherSet, 1)
		body := fmt.Appendf(nil, `{"space":"conv","key":%q,"to":9000000,"if_none":true,"force":true}`, keys[0])
		for _, c := range []struct {
			user   string
			status int
		}{{"allocate", 403}, {"operate", 200}} {
			rep, err := f.fetch(t.Context(), user{name: c.user}, "POST", "/v1/advance", body)
			must(t, err)
			if rep.Body.Close(); rep.StatusCode != c.status {
				t.Errorf("%s: %s", c.user, rep.Status)
			}
		}
		testenv.Eventually(t, waitTimeout, "the audit entry", func() bool {
			return slices.Equal(f.audited(t, keys[0]), []string{"operate from 0 to 9000000, forced past max_jump"})
		})
	})

	t.Run("a seed for a used key is no jump", func(t *testing.T) {
		_, err := f.sdk.AdvanceMany(t.Context(), []client.Target{{Key: client.In("conv", jumped[0]), To: 1 << 40, IfNone: true}})
		must(t, err)
	})

	t.Run("MSET changes nothing", func(t *testing.T) {
		conn := goredis.NewClient(&goredis.Options{Addr: f.Endpoints().Redis, Password: admin.token(), ReadTimeout: waitTimeout})
		defer conn.Close()
		if err := conn.MSet(t.Context(), "im:small", 5, "im:large", 2*limit).Err(); err == nil || conn.Exists(t.Context(), "im:small").Val() != 0 {
			t.Errorf("MSET: %v", err)
		}
	})

	t.Run("an open Redis connection follows a change", func(t *testing.T) {
		conn := goredis.NewClient(&goredis.Options{Addr: f.Endpoints().Redis, Password: admin.token(), ReadTimeout: waitTimeout, PoolSize: 1})
		defer conn.Close()
		for _, most := range []uint64{100, 99, 0} {
			f.limitJumps(t, "conv", most)
			for i := range 16 { // Some keys are local, and the others are forwarded.
				if err := conn.IncrBy(t.Context(), fmt.Sprint("im:pooled", i), 100).Err(); (err != nil) != (most == 99) {
					t.Errorf("with a max_jump of %d: %v", most, err)
				}
			}
		}
		must(t, conn.IncrBy(t.Context(), "im:pooled", 101).Err())
	})

	t.Run("users cannot write to the audit log", func(t *testing.T) {
		if rep, err := f.conn.RecordEvent(t.Context(), &seqpb.RecordEventRequest{Event: &seqpb.Event{Kind: "advance"}}); err != nil || rep.Refusal == nil {
			t.Errorf("%v, %v", rep, err)
		}
	})

	t.Run("counts", func(t *testing.T) {
		f.limitJumps(t, "conv", 10)
		for _, p := range protocols {
			keys, owner := f.keys(t, "conv", local, 1)
			c := call{user: admin, op: "alloc", space: "conv", keys: keys, owner: owner, arg: 11}
			if _, err := p.do(t.Context(), f, c); err == nil || !strings.Contains(err.Error(), "max_jump") {
				t.Errorf("%s: %v", p.name, err)
			}
		}
		_, err := f.sdk.Advance(t.Context(), client.In("conv", "im:new"), 11)
		if !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("the SDK's error: %v", err)
		}
	})
}
