package health

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestOldOrPiledUpLossesAreReported(t *testing.T) {
	for name, tc := range map[string]struct {
		epochs, unowned uint32
		oldest          time.Duration
		reported        bool
	}{
		"none":          {},
		"a large one":   {epochs: 1024, oldest: 10 * time.Minute},
		"an old one":    {epochs: 1, oldest: time.Hour, reported: true},
		"a short burst": {epochs: 8192, oldest: 20 * time.Second},
		"a pile":        {epochs: 8192, oldest: 2 * time.Minute, reported: true},
		"no next owner": {epochs: 1024, oldest: time.Hour, unowned: 1024},
	} {
		found := Problems([]Set{{SetStatus: &seqpb.SetStatus{
			Name: "s1", Sections: 1024, Stores: []*seqpb.StoreStatus{{Id: "s1", Role: "leader", Voter: true}},
			Unowned: tc.unowned, UnsettledEpochs: tc.epochs, UnsettledMs: uint64(tc.oldest.Milliseconds()),
		}}}, nil, time.Now())
		if slices.ContainsFunc(found, func(p Problem) bool { return p.Kind == lossesUnsettled }) != tc.reported {
			t.Errorf("%s: found %v", name, found)
		}
	}
}
