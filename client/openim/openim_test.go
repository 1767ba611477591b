package openim_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/client/openim"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// seqConversation and seqConversationCache mirror OpenIM's database and cache interfaces, without
// the methods that use OpenIM's own types.
type seqConversation interface {
	Malloc(ctx context.Context, conversationID string, size int64) (int64, error)
	GetMaxSeq(ctx context.Context, conversationID string) (int64, error)
	SetMaxSeq(ctx context.Context, conversationID string, seq int64) error
	GetMinSeq(ctx context.Context, conversationID string) (int64, error)
	SetMinSeq(ctx context.Context, conversationID string, seq int64) error
}

type seqConversationCache interface {
	GetMaxSeqs(ctx context.Context, conversationIDs []string) (map[string]int64, error)
	SetMinSeqs(ctx context.Context, seqs map[string]int64) error
}

var (
	_ seqConversation      = (*openim.Sequences)(nil)
	_ seqConversationCache = (*openim.Sequences)(nil)
)

// mongo is a fake of OpenIM's min_seq database.
type mongo map[string]int64

func (m mongo) GetMinSeq(_ context.Context, id string) (int64, error) { return m[id], nil }

func (m mongo) GetMaxSeq(_ context.Context, id string) (int64, error) { return m["max:"+id], nil }

func (m mongo) SetMinSeq(_ context.Context, id string, seq int64) error {
	m[id] = seq
	return nil
}

func sequences(t *testing.T) (*clienttest.Cluster, *openim.Sequences) {
	c := clienttest.Start(t, 2)
	return c, adapter(t, c.Client(t), mongo{"si_old": 7})
}

func adapter(t *testing.T, c *client.Client, store openim.MinSeqs) *openim.Sequences {
	s, err := openim.New(c, "openim", store)
	testenv.Must(t, err)
	return s
}

func TestNewRefusesASpaceThatIsMissingOrNotExact(t *testing.T) {
	c := clienttest.Start(t, 1).Client(t)
	for _, space := range []string{"absent", "uid", "conv"} {
		if _, err := openim.New(c, space, mongo{}); err == nil {
			t.Errorf("space %s is accepted", space)
		}
	}
}

func TestConversationThatWasNotImportedContinuesFromOpenIMsCounter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := adapter(t, clienttest.Start(t, 1).Client(t), mongo{"max:a": 500, "max:b": 60, "max:c": 7})
		expect(t, "the first block", 500)(s.Malloc(t.Context(), "a", 2))
		expect(t, "the second", 502)(s.Malloc(t.Context(), "a", 1))
		expect(t, "a read", 60)(s.GetMaxSeq(t.Context(), "b"))
		got, err := s.GetMaxSeqs(t.Context(), []string{"a", "c", "d"})
		if want := map[string]int64{"a": 503, "c": 7, "d": 0}; err != nil || !maps.Equal(got, want) {
			t.Errorf("%v, %v, want %v", got, err, want)
		}
	})
}

func expect(t *testing.T, what string, want int64) func(int64, error) {
	return func(got int64, err error) {
		t.Helper()
		if got != want || err != nil {
			t.Errorf("%s: %d, %v, want %d", what, got, err, want)
		}
	}
}

func TestMallocReturnsNumberBeforeAllocatedBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := sequences(t)
		ctx := t.Context()
		expect(t, "a new conversation", 0)(s.Malloc(ctx, "si_1_2", 0))
		expect(t, "the first 5", 0)(s.Malloc(ctx, "si_1_2", 5))
		expect(t, "the next 1", 5)(s.Malloc(ctx, "si_1_2", 1))
		expect(t, "a size of 0 reads", 6)(s.Malloc(ctx, "si_1_2", 0))
		expect(t, "and takes nothing", 6)(s.GetMaxSeq(ctx, "si_1_2"))
		expect(t, "another conversation", 0)(s.Malloc(ctx, "sg_3", 2))
		if _, err := s.Malloc(ctx, "si_1_2", -1); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("a size of -1: %v", err)
		}
		got, err := s.GetMaxSeqs(ctx, []string{"si_1_2", "sg_3", "sg_none"})
		if want := map[string]int64{"si_1_2": 6, "sg_3": 2, "sg_none": 0}; err != nil || !maps.Equal(got, want) {
			t.Errorf("%v, %v, want %v", got, err, want)
		}
	})
}

func TestBlocksOfConcurrentCallersDoNotOverlap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := sequences(t)
		const callers, size = 50, 3
		var wg sync.WaitGroup
		befores := make([]int64, callers)
		for i := range befores {
			wg.Go(func() {
				var err error
				if befores[i], err = s.Malloc(t.Context(), "sg_1", size); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		seen := map[int64]bool{}
		for _, b := range befores {
			if seen[b] || b%size != 0 || b >= callers*size {
				t.Errorf("a block after %d", b)
			}
			seen[b] = true
		}
	})
}

func TestImportedConversationContinuesAfterSetMaxSeq(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := sequences(t)
		ctx := t.Context()
		for _, to := range []int64{1000, 1000, 10} {
			if err := s.SetMaxSeq(ctx, "si_old", to); err != nil {
				t.Fatal(err)
			}
			expect(t, "after SetMaxSeq", 1000)(s.GetMaxSeq(ctx, "si_old"))
		}
		expect(t, "the next", 1000)(s.Malloc(ctx, "si_old", 1))
		expect(t, "min_seq as it was", 7)(s.GetMinSeq(ctx, "si_old"))
		if err := s.SetMinSeqs(ctx, map[string]int64{"si_old": 5, "sg_1": 3}); err != nil {
			t.Fatal(err)
		}
		expect(t, "min_seq set back", 5)(s.GetMinSeq(ctx, "si_old"))
		expect(t, "min_seq of another", 3)(s.GetMinSeq(ctx, "sg_1"))
		expect(t, "its max_seq", 0)(s.GetMaxSeq(ctx, "sg_1"))
	})
}

func TestClusterErrorsAreReturnedToCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := sequences(t)
		c.Fail(client.Name("openim", "sg_1"), client.KindBusy)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := s.Malloc(ctx, "sg_1", 1); err == nil || ctx.Err() == nil {
			t.Errorf("Malloc: %v", err)
		}
		if got, err := s.GetMaxSeqs(t.Context(), []string{"sg_1", "sg_2"}); err == nil {
			t.Errorf("GetMaxSeqs: %v", got)
		}
	})
}

func TestMallocOutlastsAnOutageAndWastesNoNumber(t *testing.T) {
	for _, kind := range []client.Kind{client.KindUnavailable, client.KindNotReady, client.KindBusy, client.KindUnknownResult, client.KindUnauthorized} {
		synctest.Test(t, func(t *testing.T) {
			c, s := sequences(t)
			key := client.Name("openim", "sg_1")
			c.Fail(key, kind)
			time.AfterFunc(4*client.DefaultBudget, func() { c.Heal(key) })
			expect(t, fmt.Sprint(kind), 0)(s.Malloc(t.Context(), "sg_1", 3))
			expect(t, "the counter", 3)(s.GetMaxSeq(t.Context(), "sg_1"))
		})
	}
}

func TestMallocFailsIfWaitingCannotHelp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := clienttest.Start(t, 1)
		c, key := cluster.Client(t), client.Name("openim", "sg_1")
		s := adapter(t, c, mongo{})
		for kind, want := range map[client.Kind]error{client.KindInvalidArgument: client.ErrInvalidArgument, client.KindExhausted: client.ErrExhausted} {
			cluster.Fail(key, kind)
			if _, err := s.Malloc(t.Context(), "sg_1", 1); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
		cluster.Fail(key, client.KindUnavailable)
		time.AfterFunc(time.Second, func() { c.Close() })
		if _, err := s.Malloc(t.Context(), "sg_1", 1); !errors.Is(err, client.ErrClosed) {
			t.Errorf("with a closed client: %v", err)
		}
	})
}

func TestLongConversationIDsHaveTheirOwnCounters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := sequences(t)
		ctx, first, second := t.Context(), fmt.Sprintf("si_%064d_%064d", 1, 2), fmt.Sprintf("si_%064d_%064d", 1, 3)
		if err := s.SetMaxSeq(ctx, first, 7); err != nil {
			t.Fatal(err)
		}
		expect(t, "the first", 7)(s.Malloc(ctx, first, 1))
		expect(t, "the second", 0)(s.Malloc(ctx, second, 2))
		expect(t, "a read", 8)(s.GetMaxSeq(ctx, first))
		got, err := s.GetMaxSeqs(ctx, []string{first, second, "sg_1"})
		if want := map[string]int64{first: 8, second: 2, "sg_1": 0}; err != nil || !maps.Equal(got, want) {
			t.Errorf("%v, %v, want %v", got, err, want)
		}
	})
}

type batchingCache struct {
	mongo
	batches int
}

func (c *batchingCache) SetMinSeqs(_ context.Context, seqs map[string]int64) error {
	c.batches++
	maps.Copy(c.mongo, seqs)
	return nil
}

func TestSetMinSeqsWritesToCacheInOneBatch(t *testing.T) {
	cache := &batchingCache{mongo: mongo{}}
	s := adapter(t, clienttest.Start(t, 1).Client(t), cache)
	if err := s.SetMinSeqs(t.Context(), map[string]int64{"a": 1, "b": 2}); err != nil || cache.batches != 1 {
		t.Errorf("%d batches, %v", cache.batches, err)
	}
	expect(t, "min_seq", 2)(s.GetMinSeq(t.Context(), "b"))
}

func TestSetMaxSeqLeavesNoGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, s := sequences(t)
		if err := s.SetMaxSeq(t.Context(), "sg_1", 57); err != nil {
			t.Fatal(err)
		}
		if gaps, err := c.Client(t).Gaps(t.Context(), client.Name("openim", "sg_1")); err != nil || len(gaps) > 0 {
			t.Errorf("%v, %v", gaps, err)
		}
	})
}
