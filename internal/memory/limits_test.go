package memory

import "testing"

func TestDefaultBudgetFollowsTheMachine(t *testing.T) {
	for _, c := range []struct{ machineMB, arenaMB, want int }{
		{0, 0, DefaultMB}, {512, 0, DefaultMB}, {3072, 1024, 1024}, {6144, 5244, 600}, {9000, 0, 3000}, {1 << 20, 0, MaxMB},
	} {
		if got := ForMachine(uint64(c.machineMB)<<20, c.arenaMB); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}

func TestEightGigabytesKeepRequestIDsForTwentyMinutesAtTenThousandASecond(t *testing.T) {
	const usableMB = 7600 // the kernel keeps some of the 8 GB
	if ids := RequestIDs(ForMachine(usableMB<<20, 0)); ids < 20*60*10_000 {
		t.Errorf("%d request IDs", ids)
	}
}

func TestYoungGeneratedIDsUseAllFreeRoom(t *testing.T) {
	const young = 6_000_000 // a minute at 100,000 a second
	capacity := uint64(RequestIDs(2730))
	if got := GeneratedIDs(capacity, 0, young); got <= young {
		t.Errorf("room for %d of %d young IDs", got, young)
	}
	if got := GeneratedIDs(capacity, 0, 1000); got != generatedUsual {
		t.Errorf("room for %d IDs, of which few are young", got)
	}
}

func TestLimitsFitTheirBudget(t *testing.T) {
	for _, mb := range []int{MinMB, DefaultMB, 2500, MaxMB} {
		capacity := uint64(RequestIDs(mb))
		for _, used := range []uint64{0, capacity / 2, capacity} {
			ids := int(used + GeneratedIDs(capacity, used, capacity*2))
			if need := fixedMB + (DirtyKeys(mb)*keyBytes+ids*idBytes)>>20; need > mb {
				t.Errorf("a budget of %d MB allows %d MB", mb, need)
			}
		}
	}
}
