package operations

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
)

// model is a space with sorted keys. Its Sets are named by their indexes.
type model struct {
	*testing.T
	space terms.Space
	keys  []terms.Position
	owned []holding
}

func newModel(t *testing.T, space terms.Space) *model {
	return &model{T: t, space: space, owned: []holding{{"0", []sets.Range{sets.Whole(space)}}}}
}

func (m *model) addSets(n int) {
	for range n {
		m.owned = append(m.owned, holding{Set: strconv.Itoa(len(m.owned))})
	}
}

func (m *model) stored(_ context.Context, _ string, ranges []sets.Range, most uint64) ([]sets.Range, uint64, error) {
	var keys uint64
	for _, key := range m.keys {
		if !sets.Has(ranges, m.space.ID, key) {
			continue
		}
		if keys++; keys == most {
			return sets.Without(ranges, sets.Range{Space: m.space.ID, Lo: key + 1, Last: math.MaxUint64}), keys, nil
		}
	}
	return ranges, keys, nil
}

func (m *model) plan() []balanceMove {
	moves, err := plan(m.Context(), m.space, m.owned, m.stored, 1)
	testenv.Must(m.T, err)
	return moves
}

func (m *model) apply(moves []balanceMove) (moved uint64) {
	for _, move := range moves {
		from, _ := strconv.Atoi(move.From)
		to, _ := strconv.Atoi(move.To)
		for _, r := range move.Ranges {
			if !sets.CoverAll(m.owned[from].Ranges, r) || len(move.Ranges) > sets.MoveRangesMax {
				m.Fatalf("the directory would refuse %+v", move)
			}
			m.owned[from].Ranges = sets.Without(m.owned[from].Ranges, r)
			m.owned[to].Ranges = sets.With(m.owned[to].Ranges, r)
		}
		moved += move.Keys
	}
	return moved
}

func (m *model) expectEven(measure balanceMeasure) {
	m.Helper()
	weights, total, _ := weigh(m.Context(), m.owned, measure)
	share := float64(total) / float64(len(weights))
	for _, weight := range weights {
		if math.Abs(float64(weight)-share) > share/20+1 {
			m.Fatalf("the Sets have %v", weights)
		}
	}
	if again := m.plan(); len(again) > 0 {
		m.Fatalf("a second plan moves %+v", again)
	}
}

func TestInterruptedPlansEndEvenWithTheLeastMovement(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.Seed(1), 0))
	for round := range 60 {
		m := newModel(t, terms.DefaultSpaces()[round%2])
		for range 4 {
			for range 30 + r.IntN(500) {
				key := terms.Position(len(m.keys))
				if m.space.Kind == terms.KindName {
					key = terms.Position(r.Uint64())
				}
				m.keys = append(m.keys, key)
			}
			slices.Sort(m.keys)
			m.addSets(r.IntN(6))
			weights, total, _ := weigh(t.Context(), m.owned, m.stored)
			var surplus uint64
			for _, weight := range weights {
				surplus += weight - min(weight, total/uint64(len(weights)))
			}
			first := m.plan()
			moved := m.apply(first[:r.IntN(len(first)+1)])
			moved += m.apply(m.plan())
			if moved > surplus {
				t.Fatalf("%d keys moved between Sets with %v", moved, weights)
			}
			m.expectEven(m.stored)
		}
	}
}

func TestSmallSpaceIsSpreadOnceAndOnlyIfItsKeysAreHashed(t *testing.T) {
	uids, names := newModel(t, terms.DefaultSpaces()[0]), newModel(t, terms.DefaultSpaces()[1])
	uids.addSets(2)
	names.addSets(2)
	for key := range terms.Position(200) {
		if moves, err := planBalance(t.Context(), uids.space, uids.owned, uids.stored); !errors.Is(err, errFewUIDs) {
			t.Fatalf("%d uids: %+v, %v", key, moves, err)
		}
		moves, err := planBalance(t.Context(), names.space, names.owned, names.stored)
		if err != nil || (len(moves) > 0) != (key == 0) {
			t.Fatalf("%d names: %+v, %v", key, moves, err)
		}
		if names.apply(moves); key == 0 {
			names.expectEven(byWidth)
		}
		uids.keys, names.keys = append(uids.keys, key), append(names.keys, key)
	}
}

func TestScatteredRangesNeedSeveralMoves(t *testing.T) {
	m := newModel(t, terms.DefaultSpaces()[0])
	m.addSets(1)
	m.owned[0].Ranges = nil
	for i := range terms.Position(3 * sets.MoveRangesMax) {
		m.keys = append(m.keys, 2*i)
		m.owned[0].Ranges = append(m.owned[0].Ranges, sets.Range{Space: m.space.ID, Lo: 2 * i, Last: 2 * i})
	}
	m.apply(m.plan())
	m.expectEven(m.stored)
}
