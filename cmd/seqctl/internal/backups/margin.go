package backups

import (
	"time"

	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

func reopenRequest(m recovery.RateAssumption, times ...int64) *seqpb.ReopenSetRequest {
	return &seqpb.ReopenSetRequest{Margin: uint64(m.Margin), Estimated: m.Basis != "", Details: &seqpb.RestoreDetails{RestoresMs: times}}
}

func latestClock(sets []answers.Set) time.Time {
	latest := time.Now()
	for i := range sets {
		if clock := sets[i].Clock(); clock.After(latest) {
			latest = clock
		}
	}
	return latest
}

func peakRate(sets []answers.Set) (peak uint64) {
	for i := range sets {
		peak = max(peak, sets[i].Said.PeakRate)
	}
	return peak
}
