package health

import (
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestRedisMappingsAreComparedAcrossSets(t *testing.T) {
	for other, want := range map[string]string{
		"0=uid+chat":          "",
		"":                    "", // no Redis port, or an older release
		"unset":               "0=uid+chat on a1; unset on b1",
		"0=uid+chat 3=orders": "0=uid+chat on a1; 0=uid+chat 3=orders on b1",
	} {
		set := func(name, node, mapping string) Set {
			return Set{SetStatus: &seqpb.SetStatus{Name: name, Allocs: []*seqpb.AllocStatus{{Id: node, Report: &seqpb.NodeReport{RedisDatabases: mapping}}}}}
		}
		var got string
		for _, p := range Problems([]Set{set("s1", "a1", "0=uid+chat"), set("s2", "b1", other)}, nil, time.Now()) {
			if p.Kind == redisMappingDiffers {
				_, got, _ = strings.Cut(p.What, "it is ")
			}
		}
		if got != want {
			t.Errorf("beside %q: reported %q, want %q", other, got, want)
		}
	}
}
