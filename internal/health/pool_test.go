package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestOnlyAPoolIsTooSmallWithOneAllocSvr(t *testing.T) {
	for allocs, want := range map[string]bool{"a1": false, "m1@seq.test": true, "m1@seq.test m2@seq.test": false, "m1@seq.test a1": false} {
		set := Set{SetStatus: &seqpb.SetStatus{Name: "s1", Sections: 4, Stores: []*seqpb.StoreStatus{{Id: "st1", Role: "leader", Voter: true}}}}
		for name := range strings.FieldsSeq(allocs) {
			set.Allocs = append(set.Allocs, &seqpb.AllocStatus{Id: name, State: "serving", LeaseMs: 1000})
		}
		found := Problems([]Set{set}, nil, time.Now())
		if got := slices.ContainsFunc(found, func(p Problem) bool { return p.Kind == PoolTooSmall && !p.Bad }); got != want {
			t.Errorf("%s: %v", allocs, found)
		}
	}
}
