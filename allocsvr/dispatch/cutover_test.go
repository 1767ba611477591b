package dispatch

import (
	"errors"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
)

type racingCutoverLocal struct {
	Local
	guard *access.Guard
}

func (l racingCutoverLocal) Alloc(r *Request) error {
	users, err := access.Users{}.Begin(access.Cutover{ID: "1", Addr: "redis:6379", Pattern: "seq:*", Names: "conv"}, "key")
	l.guard.Learn(users)
	for i := range r.Items {
		r.Items[i].Finish(nil)
	}
	return err
}

func TestAllocationFailsIfRedisCutoverStartsDuringRequest(t *testing.T) {
	for _, run := range []func(*Request){func(r *Request) { r.Run() }, func(r *Request) { r.TryRun() }} {
		guard := access.NewGuard()
		p := New(Config{Local: racingCutoverLocal{guard: guard}, Guard: guard, MaxKeys: 2, MaxCount: 1})
		r := p.Begin(Alloc, Caller{Protocol: Redis, Context: t.Context()})
		for _, name := range []string{"seq:1", "other"} {
			r.Add(&terms.DefaultSpaces()[1], terms.Key{}, []byte(name)).N = 1
		}
		if run(r); !errors.Is(r.Items[0].Err, errCutoverStarted) || r.Items[1].Err != nil {
			t.Errorf("matching key: %v; other key: %v", r.Items[0].Err, r.Items[1].Err)
		}
		r.End(nil)
	}
}
