package traffic

import (
	"maps"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Slow is a slow request or, if it has no Operation, a pause of a node's process.
type Slow struct {
	// Ended is by the node's clock.
	Ended     time.Time `json:"ended"`
	Node      string    `json:"node"`
	Protocol  string    `json:"protocol,omitempty"`
	Operation string    `json:"operation,omitempty"`
	User      string    `json:"user,omitempty"`
	Space     string    `json:"space,omitempty"`
	Keys      uint64    `json:"keys,omitempty"`
	Result    string    `json:"result,omitempty"`
	TotalMS   float64   `json:"total_ms"`
	// Cause is the entry of CausesMS that took the most time.
	Cause    string             `json:"cause"`
	CausesMS map[string]float64 `json:"causes_ms"`
}

// addSlow merges the slow logs, which are keyed by node name, into a list of up to the given length.
func (r *Report) addSlow(logs map[string]*seqpb.SlowLog, rows int) {
	r.Slow, r.NoSlowLog = []Slow{}, []string{}
	for _, node := range slices.Sorted(maps.Keys(logs)) {
		if logs[node] == nil {
			r.NoSlowLog = append(r.NoSlowLog, node)
		}
		r.SlowOmitted += logs[node].GetOmitted()
		for _, e := range logs[node].GetEntries() {
			r.Slow = append(r.Slow, slowOf(node, e))
		}
	}
	slices.SortStableFunc(r.Slow, func(a, b Slow) int { return b.Ended.Compare(a.Ended) })
	r.Slow = r.Slow[:min(len(r.Slow), rows)]
}

func slowOf(node string, e *seqpb.SlowEntry) Slow {
	s := Slow{
		Ended: time.UnixMilli(e.EndMs).UTC(), Node: node, Protocol: e.Protocol, Operation: e.Operation, User: e.User, Space: e.Space,
		Keys: e.Keys, Result: e.Result, Cause: e.Cause, CausesMS: map[string]float64{},
	}
	var total time.Duration
	for cause, micros := range e.Micros {
		d := time.Duration(micros) * time.Microsecond
		s.CausesMS[cause] = Milliseconds(d)
		total += d
	}
	s.TotalMS = Milliseconds(total)
	return s
}
