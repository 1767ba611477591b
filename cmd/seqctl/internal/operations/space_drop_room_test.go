package operations

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestDropNeedsRoomForEachOfItsSteps(t *testing.T) {
	// With this many keys, each byte per key is a megabyte.
	const keys = 1 << 20
	for name, c := range map[string]struct {
		here, elsewhere, inMemory, ageMS uint64
		exact                            bool
		wantMB                           int
	}{
		"stored keys":        {here: keys, wantMB: 32},
		"an exact space":     {here: keys, inMemory: keys, exact: true, wantMB: 32},
		"reserved keys":      {here: keys, inMemory: 9 * keys, wantMB: 128},
		"an outdated count":  {here: 5, inMemory: keys + 7, ageMS: 9000, wantMB: 128},
		"another Set's keys": {elsewhere: keys, wantMB: 288},
	} {
		first := &seqpb.SetStatus{
			Directory: true, KeysAgeMs: c.ageMS, Allocs: []*seqpb.AllocStatus{{Keys: c.inMemory}},
			SpaceKeys: []*seqpb.SpaceKeys{{Space: "trial", Keys: c.here}, {Space: "uid", Keys: 7}},
			Stores:    []*seqpb.StoreStatus{{Report: &seqpb.NodeReport{DiskFreeBytes: 1}}},
		}
		second := &seqpb.SetStatus{SpaceKeys: []*seqpb.SpaceKeys{{Space: "trial", Keys: c.elsewhere}}}
		all := answers.StatusOf(&seqpb.StatusReply{Sets: []*seqpb.SetStatus{first, second}}, nil).Sets
		err := checkRoomToDrop(all, terms.Space{Name: "trial", Exact: c.exact})
		if !strings.Contains(fmt.Sprint(err), fmt.Sprintf("need about %d MB", c.wantMB)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
