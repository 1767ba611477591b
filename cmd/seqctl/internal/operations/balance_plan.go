package operations

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// This file plans the migrations that spread a space evenly over the Sets. A plan depends only
// on what each Set owns and stores now, so nothing needs to be saved to continue an interrupted one.

const (
	// A space is left alone while every Set is within startPercent of its share. A plan brings them
	// within stopPercent. The difference keeps a few new keys from causing another migration.
	startPercent = 5
	stopPercent  = 1
	// Below these numbers of keys for each Set, a count says little about the keys to come. Chance alone would
	// take a Set more than startPercent from its share of fewer names.
	uidsMin  = 100
	namesMin = 5000
	// widthShift turns a number of positions into a weight that cannot overflow.
	widthShift = 16
)

// errFewUIDs means that a space stays as it is, because nothing shows yet where its uids will be.
var errFewUIDs = errors.New("it has too few uids to plan by")

// balanceMeasure returns the start of a Set's ranges that weighs most, and its weight. If they weigh less, it
// returns all of them.
type balanceMeasure func(ctx context.Context, set string, ranges []sets.Range, most uint64) ([]sets.Range, uint64, error)

// balanceMove is one planned migration.
type balanceMove struct {
	From, To string
	Ranges   []sets.Range
	Keys     uint64
}

// planBalance returns the migrations for one space. owned has the ranges of every Set in that space, also of
// those without any, and stored weighs ranges by their stored keys. No Set both gives and takes, so no
// key moves needlessly.
func planBalance(ctx context.Context, space terms.Space, owned []holding, stored balanceMeasure) ([]balanceMove, error) {
	if space.Kind == terms.KindName {
		return plan(ctx, space, owned, stored, namesMin)
	}
	return plan(ctx, space, owned, stored, uidsMin)
}

// plan goes by the stored keys if there are at least keysMin for each Set.
func plan(ctx context.Context, space terms.Space, owned []holding, stored balanceMeasure, keysMin uint64) ([]balanceMove, error) {
	weights, total, err := weigh(ctx, owned, stored)
	if err != nil {
		return nil, err
	}
	if total >= keysMin*uint64(len(owned)) {
		return cut(ctx, owned, transfers(weights, total), stored)
	}
	if space.Kind != terms.KindName {
		return nil, errFewUIDs
	}
	// Names are hashed, so equal parts of the positions will get equal numbers of keys.
	weights, total, err = weigh(ctx, owned, byWidth)
	if err != nil {
		return nil, err
	}
	moves, err := cut(ctx, owned, transfers(weights, total), byWidth)
	for i := 0; i < len(moves) && err == nil; i++ {
		_, moves[i].Keys, err = stored(ctx, moves[i].From, moves[i].Ranges, math.MaxUint64)
	}
	return moves, err
}

// holding is what one Set owns of a space, in normal form.
type holding struct {
	Set    string
	Ranges []sets.Range
}

func weigh(ctx context.Context, owned []holding, measure balanceMeasure) (weights []uint64, total uint64, err error) {
	for _, h := range owned {
		_, weight, err := measure(ctx, h.Set, h.Ranges, math.MaxUint64)
		if err != nil {
			return nil, 0, err
		}
		weights = append(weights, weight)
		total += weight
	}
	return weights, total, nil
}

// transfer is a weight to move between two Sets, which it names by their indexes.
type transfer struct {
	from, to int
	weight   uint64
}

// transfers pairs the fullest Set with the emptiest until all are near their share.
func transfers(weights []uint64, total uint64) (planned []transfer) {
	count := uint64(len(weights))
	share := int64(total / count)
	surplus := make([]int64, count)
	fullest := make([]int, count)
	for i, weight := range weights {
		surplus[i], fullest[i] = int64(weight)-share, i
	}
	// The remainder of the division stays with the fullest Sets.
	slices.SortStableFunc(fullest, func(a, b int) int { return cmp.Compare(weights[b], weights[a]) })
	for _, i := range fullest[:total%count] {
		surplus[i]--
	}
	for allowed := share * startPercent / 100; ; allowed = share * stopPercent / 100 {
		most, least := slices.Max(surplus), slices.Min(surplus)
		if max(most, -least) <= allowed {
			return planned
		}
		from, to, weight := slices.Index(surplus, most), slices.Index(surplus, least), min(most, -least)
		planned = append(planned, transfer{from, to, uint64(weight)})
		surplus[from] -= weight
		surplus[to] += weight
	}
}

// cut chooses the ranges of each transfer from the start of what its source has left.
func cut(ctx context.Context, owned []holding, planned []transfer, measure balanceMeasure) (moves []balanceMove, err error) {
	left := slices.Clone(owned)
	for _, t := range planned {
		source := &left[t.from]
		for t.weight > 0 && len(source.Ranges) > 0 {
			offered := source.Ranges[:min(len(source.Ranges), sets.MoveRangesMax)]
			ranges, weight, err := measure(ctx, source.Set, offered, t.weight)
			if err != nil {
				return nil, err
			}
			source.Ranges = sets.Without(source.Ranges, ranges...)
			t.weight -= weight
			moves = append(moves, balanceMove{From: source.Set, To: left[t.to].Set, Ranges: ranges, Keys: weight})
		}
	}
	return moves, nil
}

// byWidth is the balanceMeasure that weighs ranges by their numbers of positions.
func byWidth(_ context.Context, _ string, ranges []sets.Range, most uint64) ([]sets.Range, uint64, error) {
	var first []sets.Range
	var weight uint64
	for _, r := range ranges {
		width := uint64(r.Last-r.Lo) >> widthShift
		if missing := most - weight; width >= missing {
			r.Last = r.Lo + terms.Position(missing<<widthShift)
			return append(first, r), most, nil
		}
		first = append(first, r)
		weight += width
	}
	return first, weight, nil
}
