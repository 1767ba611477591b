package arena

import (
	"errors"
	"sync"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Wherever the process crashes, numbers are issued if and only if their request ID is recorded.
func TestIssuingNumbersAndRecordingRequestIDAreAtomicAcrossCrashes(t *testing.T) {
	k := uid(77)
	for what, tc := range map[string]struct {
		prepare func(c Cell)
		act     func(c Cell, n *Note)
		before  terms.Seq
	}{
		"take":        {func(c Cell) { c.Reserve(0, 10); c.Take(4) }, func(c Cell, n *Note) { c.TakeNoted(2, n) }, 4},
		"extend take": {func(Cell) {}, func(c Cell, n *Note) { c.ReserveTakeNoted(4, 14, 2, n) }, 4},
	} {
		t.Run(what, func(t *testing.T) {
			both, neither := 0, 0
			for at := 0; ; at++ {
				h := region.NewHeap("heap", 0)
				a := openArena(t, testOptions(h))
				c := ensure(t, a, k)
				tc.prepare(c)
				records := map[terms.Seq]int{}
				died := crashAtWrite(a, at, func() {
					tc.act(c, &Note{Key: k, Data: [3]uint64{7, 8, 9}, Commit: func(first terms.Seq) {
						records[first]++
						a.owner.afterWrite()
					}})
				})
				_ = a.Close(false)

				a, err := Open(testOptions(h))
				if err != nil {
					t.Fatal(err)
				}
				if _, err := a.Previous(); err != nil {
					t.Fatalf("death %d: %v", at, err)
				}
				a.Records.OnAdopt(nil, func(in Intent) error {
					if in.Key != k || in.N != 2 || in.Data != [3]uint64{7, 8, 9} {
						t.Errorf("intent %+v", in)
					}
					records[in.First]++
					return nil
				})
				if err := a.Adopt(4); err != nil {
					t.Fatal(err)
				}
				c, _ = a.Find(k)
				cur, max, closed := c.Load()
				switch {
				case len(records) == 0 && (max == 0 || cur == tc.before):
					neither++
				case len(records) == 1 && records[tc.before+1] > 0 && cur == tc.before+2 && !closed:
					both++
				default:
					t.Fatalf("death %d: records %v, cell (%d, %d, %v)", at, records, cur, max, closed)
				}
				if max != 0 && !closed {
					if first, _, r := c.Take(1); r != TakeOK || first != cur+1 {
						t.Fatalf("death %d: %d, %v", at, first, r)
					}
				}
				_ = a.Close(false)
				if !died {
					break
				}
			}
			if both < 3 || neither < 1 {
				t.Fatalf("both %d times, neither %d times: not all was tried", both, neither)
			}
		})
	}
}

func TestCrashRecoveryUndoesAllocationIfRequestIDCannotBeStored(t *testing.T) {
	h := region.NewHeap("heap", 0)
	a := openArena(t, testOptions(h))
	c := ensure(t, a, uid(1))
	c.Reserve(0, 10)
	crashAtWrite(a, 1, func() { c.TakeNoted(2, &Note{Key: uid(1), Commit: func(terms.Seq) {}}) })
	_ = a.Close(false)
	a, err := Open(testOptions(h))
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(false)
	if _, err := a.Previous(); err != nil {
		t.Fatal(err)
	}
	asked := 0
	a.Records.OnAdopt(nil, func(Intent) error { asked++; return errors.New("full") })
	if err := a.Adopt(4); err != nil {
		t.Fatal(err)
	}
	c, _ = a.Find(uid(1))
	if first, _, r := c.Take(1); r != TakeOK || first != 1 || asked != 1 {
		t.Fatal(first, r, asked)
	}
}

func TestConcurrentCallsWithAndWithoutRequestIDsGetUniqueNumbers(t *testing.T) {
	a := heapArena(t)
	const each = 5000
	c := ensure(t, a, uid(1))
	c.Reserve(0, 1<<40)
	var wg sync.WaitGroup
	var mu sync.Mutex
	seen := map[terms.Seq]int{}
	for g := range 4 {
		wg.Go(func() {
			mine := make([]terms.Seq, 0, each)
			for range each {
				defer a.Guard().Enter().Exit()
				if g%2 == 0 {
					first, _, _ := c.Take(1)
					mine = append(mine, first)
					continue
				}
				committed := terms.Seq(0)
				first, _, _ := c.TakeNoted(1, &Note{Key: uid(1), Commit: func(f terms.Seq) { committed = f }})
				if first != committed {
					t.Errorf("took %d, noted %d", first, committed)
				}
				mine = append(mine, first)
			}
			mu.Lock()
			defer mu.Unlock()
			for _, n := range mine {
				seen[n]++
			}
		})
	}
	wg.Wait()
	for n := terms.Seq(1); n <= 4*each; n++ {
		if seen[n] != 1 {
			t.Fatalf("%d was issued %d times", n, seen[n])
		}
	}
}

func TestDeduplicationPagesSurviveRestartAndAreFreedWithTheirSection(t *testing.T) {
	h := region.NewHeap("heap", 0)
	a := openArena(t, testOptions(h))
	p, err := a.Records.Take(3)
	if err != nil {
		t.Fatal(err)
	}
	p.Words[0].Store(99)
	other, _ := a.Records.Take(3)
	a.Records.Give(other)
	a.Records.Give(other)
	a.Records.NoteSince(3, 1700000000000)
	_ = a.Close(false)

	a = reopen(t, testOptions(h))
	pages, life := a.Records.Pages(3)
	if len(pages) != 1 || pages[0].Words[0].Load() != 99 || a.Records.Since(3) != 1700000000000 || a.Records.Life(3) != life || life == 0 {
		t.Fatal(pages, life, a.Records.Since(3))
	}
	a.FreeSection(3)
	if again, l := a.Records.Pages(3); len(again) != 0 || l == life || a.Records.Since(3) != 0 {
		t.Fatal("the pages outlived their section")
	}
	a.Records.Give(pages[0]) // must be harmless, although FreeSection already freed the page
	if p, err := a.Records.Take(3); err != nil || p.Words[0].Load() != 0 {
		t.Fatal("a page is not zeroed", err)
	}
	if a.Records.Life(testSections) != 0 {
		t.Fatal("a section that does not exist lives")
	}
}
