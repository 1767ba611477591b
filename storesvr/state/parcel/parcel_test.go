package parcel

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func build(counters []Counter) []string {
	var b Builder
	for _, c := range counters {
		b.Add(c)
	}
	return b.Parts()
}

func decodeAll(parts []string) (all []Counter, err error) {
	for _, part := range parts {
		if all, err = Decode(all, part); err != nil {
			return nil, err
		}
	}
	return all, nil
}

var sample = []Counter{
	{Key: terms.Key{Space: 1}, Bound: 10_000},
	{Key: terms.Key{Space: 1, Hi: 1}, Cur: 57, Bound: 10_000, Recorded: true},
	{Key: terms.Key{Space: 1, Hi: math.MaxUint64}, Cur: terms.MaxSeq, Bound: terms.MaxSeq},
	{Key: terms.Key{Space: 300, Hi: 7, Lo: 8}, Cur: 9, Bound: 10, Closed: true},
}

func TestGoldenEncodingIsUnchanged(t *testing.T) {
	pinned := testenv.OpenGolden(t, "part").Check("sample", []byte(build(sample)[0]))
	if got, err := Decode(nil, string(pinned)); err != nil || !slices.Equal(got, sample) {
		t.Errorf("decoded %+v, %v", got, err)
	}
}

func TestAnyCountersSurviveEncoding(t *testing.T) {
	counter := rapid.Custom(func(t *rapid.T) Counter {
		bound := rapid.Uint64Range(1, uint64(terms.MaxSeq)).Draw(t, "bound")
		return Counter{
			Key: terms.Key{Space: terms.SpaceID(rapid.Uint16().Draw(t, "space")), Hi: rapid.Uint64().Draw(t, "hi"), Lo: rapid.Uint64().Draw(t, "lo")},
			Cur: terms.Seq(rapid.Uint64Range(0, bound).Draw(t, "cur")), Bound: terms.Seq(bound),
			Closed: rapid.Bool().Draw(t, "closed"), Recorded: rapid.Bool().Draw(t, "recorded"),
		}
	})
	rapid.Check(t, func(t *rapid.T) {
		want := rapid.SliceOf(counter).Draw(t, "counters")
		if got, err := decodeAll(build(want)); err != nil || !slices.Equal(got, want) {
			t.Fatalf("decoded %+v, %v", got, err)
		}
	})
}

func TestPartsAreLimited(t *testing.T) {
	var want []Counter
	for i := range 2*PartKeys + 1 { // Each counter has the largest encoding.
		want = append(want, Counter{Key: terms.Key{Space: math.MaxUint16 - terms.SpaceID(i%2), Lo: 1}, Cur: terms.MaxSeq / 2, Bound: terms.MaxSeq - terms.Seq(i)})
	}
	parts := build(want)
	if len(parts) != 3 || len(parts[0]) != PartBytesMax || Keys(parts...) != uint64(len(want)) {
		t.Errorf("%d parts with %d keys, the first of %d bytes", len(parts), Keys(parts...), len(parts[0]))
	}
	if got, err := decodeAll(parts); err != nil || !slices.Equal(got, want) {
		t.Errorf("decoded %d counters, %v", len(got), err)
	}
}

func TestDamagedPartYieldsNoCounter(t *testing.T) {
	part := build(sample)[0]
	for bit := range 8 * len(part) {
		flipped := []byte(part)
		flipped[bit/8] ^= 1 << (bit % 8)
		for _, damaged := range []string{string(flipped), part[:max(1, bit/8)]} {
			if got, err := Decode(nil, damaged); err == nil || len(got) > 0 {
				t.Fatalf("%x decodes to %+v, %v", damaged, got, err)
			}
		}
	}
}
