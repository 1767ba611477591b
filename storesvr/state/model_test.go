package state_test

import (
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	. "github.com/seqsvr/seqsvr/storesvr/state"
)

func seeded(seed uint64, bugs Bugs) *world {
	return newWorld(bugs, testenv.Rand(seed, 0).IntN)
}

func TestRandomizedClustersIssueUniqueOrderedNumbers(t *testing.T) {
	testenv.Slow(t)
	issued := 0
	for seed := range uint64(1500) {
		w := seeded(seed, Bugs{})
		w.run(1000)
		if w.wrong != nil {
			t.Fatalf("seed %d: %v", seed, w.wrong)
		}
		if w.alarm != nil {
			t.Fatalf("seed %d: %v", seed, w.alarm)
		}
		if err := Check(w.s); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, h := range w.seen {
			issued += len(h.issued)
		}
	}
	t.Logf("%d numbers issued", issued)
	if issued < 50_000 {
		t.Errorf("only %d numbers issued: the clusters are too broken to show anything", issued)
	}
}

func TestSimulationDetectsEachDisabledSafetyMechanism(t *testing.T) {
	testenv.Slow(t)
	for name, bugs := range map[string]Bugs{
		"epoch fence":       {SkipEpochFence: true},
		"incarnation fence": {SkipIncarnationFence: true},
		"batch fence":       {SkipBatchFence: true},
		"new epochs":        {ReuseEpoch: true},
		"clean mark":        {IgnoreCleanMark: true},
		"closed to owners":  {ReserveWhileClosed: true},
		"close ends all":    {CloseKeepsSessions: true},
		"margin":            {ForgetMargin: true},
		"old stores":        {TrustOldStore: true},
		"old arenas":        {TrustOldArena: true},
		"never lowered":     {AdvanceLowers: true},
	} {
		t.Run(name, func(t *testing.T) {
			const seeds = 20_000
			for seed := range uint64(seeds) {
				w := seeded(seed, bugs)
				w.run(1000)
				if w.wrong != nil {
					t.Logf("seed %d: %v", seed, w.wrong)
					return
				}
			}
			t.Errorf("%d clusters did without", seeds)
		})
	}
}
