package bench

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestVerifierDetectsDuplicatesGapsAndReordering(t *testing.T) {
	const at = 40
	for _, c := range []struct {
		name   string
		bend   func(f *fake) func(call int, keys []int, got []number)
		says   string
		partly int
		errors int64
	}{
		{name: "nothing in a correct target"},
		{
			name: "a duplicate",
			bend: func(*fake) func(int, []int, []number) {
				return func(call int, _ []int, got []number) {
					if call >= at {
						got[0].seq--
					}
				}
			},
			says: "duplicate",
		},
		{
			name: "a number out of order",
			bend: func(*fake) func(int, []int, []number) {
				held := map[int]uint64{}
				return func(_ int, keys []int, got []number) {
					switch k := keys[0]; got[0].seq {
					case 1002:
						held[k], got[0].seq = 1002, 1005
					case 1005:
						got[0].seq = held[k]
					}
				}
			},
			says: "out of order",
		},
		{
			name: "a gap",
			bend: func(f *fake) func(int, []int, []number) {
				return func(call int, keys []int, got []number) {
					if call == at {
						f.skip(keys[0])
						got[0].seq++
					}
				}
			},
			says: "gap",
		},
		{
			name: "no gap that was declared",
			bend: func(f *fake) func(int, []int, []number) {
				return func(call int, keys []int, got []number) {
					if call == at {
						f.skip(keys[0])
						got[0].seq++
						got[0].gap = true
					}
				}
			},
			partly: 1,
		},
		{
			name: "no gap after an unknown outcome",
			bend: func(*fake) func(int, []int, []number) {
				return func(call int, _ []int, got []number) {
					if call == at {
						got[0] = number{err: errFake, unknown: true}
					}
				}
			},
			partly: 1, errors: 1,
		},
		{
			name: "a number lost by a call that says it issued none",
			bend: func(*fake) func(int, []int, []number) {
				return func(call int, _ []int, got []number) {
					if call == at {
						got[0] = number{err: errFake}
					}
				}
			},
			says: "gap", errors: 1,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := &fake{start: 1000}
				if c.bend != nil {
					f.tamper = c.bend(f)
				}
				r, errs, err := runFake(t, f, config{callers: 3, keys: 5, duration: 50 * time.Millisecond, yes: true})
				if r.Allocations == 0 || r.Errors != c.errors {
					t.Errorf("%d allocations, %d errors, want %d", r.Allocations, r.Errors, c.errors)
				}
				if c.says == "" {
					if err != nil || !r.Verified || r.PartlyVerified != c.partly {
						t.Errorf("%v %s %+v", err, errs, r)
					}
					return
				}
				if err == nil || r.Verified || r.Violations == 0 || !strings.Contains(errs, c.says) {
					t.Errorf("not caught: %v %s %+v", err, errs, r)
				}
			})
		})
	}
}

// One duplicate plus one skipped number leaves the count of numbers unchanged, so the verifier must
// detect them by its checksum.
func TestVerifierDetectsDuplicateAndGapWhenCountMatches(t *testing.T) {
	v := newVerifier(&keyset{}, 1)
	v.setBase(0, 10)
	// Pretend that the calls were concurrent, so that only the checksum can reveal the duplicate.
	for _, seq := range []uint64{11, 12, 12, 14} {
		v.after([]int{0}, []uint64{10}, []number{{seq: seq}})
	}
	v.finish()
	if v.count != 1 || !strings.Contains(v.found[0], "a duplicate and a gap") {
		t.Errorf("%d %v", v.count, v.found)
	}
}

func TestRunWithVerificationDisabledIsNotReportedAsVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{tamper: func(_ int, _ []int, got []number) { got[0].seq = 7 }}
		if r, _, err := runFake(t, f, config{callers: 1, keys: 1, duration: 10 * time.Millisecond, noVerify: true}); err != nil || r.Verified {
			t.Errorf("%v %+v", err, r)
		}
	})
}

func TestSpreadKeysAreDistinctAndIrregular(t *testing.T) {
	ks := &keyset{first: 1000, spread: 90}
	offsets := map[uint64]bool{}
	for i := range 2000 {
		offsets[ks.uid(i)-1000-90*uint64(i)] = true
	}
	if most := slices.Max(slices.Collect(maps.Keys(offsets))); len(offsets) != 90 || most != 89 {
		t.Errorf("%d offsets up to %d, want all from 0 to 89", len(offsets), most)
	}
}
