package state_test

import (
	"errors"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func nilIfEmpty[K comparable, V any](m map[K]V) map[K]V {
	if len(m) == 0 {
		return nil
	}
	return m
}

// Truncated or padded encodings must also be rejected.
func TestMetadataOfSimulatedClustersSurvivesEncodingAndDecoding(t *testing.T) {
	testenv.Slow(t)
	readsBack := func(t *rapid.T, m Meta) {
		b := codec.EncodeMeta(nil, &m)
		got, err := codec.DecodeMeta(b)
		// An encoding cannot tell these maps from empty ones if they are nil.
		got.Switched, got.Users.Logouts = nilIfEmpty(got.Switched), nilIfEmpty(got.Users.Logouts)
		got.Recovery.Ancestors, got.Recovery.Inherited = nilIfEmpty(got.Recovery.Ancestors), nilIfEmpty(got.Recovery.Inherited)
		if err != nil || !reflect.DeepEqual(got, m) {
			t.Fatalf("encoded %+v\ndecoded %+v, %v", m, got, err)
		}
		for _, bad := range [][]byte{b[:rapid.IntRange(0, len(b)-1).Draw(t, "cut")], append(b, 0)} {
			var e *pack.Error
			if _, err := codec.DecodeMeta(bad); !errors.As(err, &e) {
				t.Fatalf("%d of %d bytes: error %v, want a *pack.Error", len(bad), len(b), err)
			}
		}
	}
	t.Run("of Sets with moves between them", property.MakeCheck(func(t *rapid.T) {
		w := movesOf(rapid.Uint64().Draw(t, "seed"), Bugs{})
		w.run(200)
		for _, s := range w.sets {
			readsBack(t, s.Meta.Clone())
		}
	}))
	t.Run("of one Set", property.MakeCheck(func(t *rapid.T) {
		w := seeded(rapid.Uint64().Draw(t, "seed"), Bugs{})
		w.apply(PutStore{StoreNode{ID: rapid.String().Draw(t, "store"), RaftAddr: rapid.String().Draw(t, "address")}})
		w.run(300)
		readsBack(t, w.s.Meta.Clone())
	}))
}
