package sections

import (
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testdata"
)

// traceResult measures how a reservation size policy performs on the chat traffic trace.
type traceResult struct {
	reservations, messages int
	// How many numbers a machine loss would skip, on average and at most.
	wasted float64
	most   terms.Seq
}

func (r traceResult) perMillion() float64 { return float64(r.reservations) * 1e6 / float64(r.messages) }

// playTrace allocates a number for each message of the trace. It models the worst case of one
// machine that never evicts a conversation, and completes reservations instantly.
func playTrace(tr *testdata.Trace, s Steps) (r traceResult) {
	type counter struct{ cur, bound terms.Seq }
	p, space := newSpaceSteps("", s), terms.DefaultSpaces()[1]
	keys, counters := make([]terms.Key, len(tr.Conversations)), make([]counter, len(tr.Conversations))
	for i, c := range tr.Conversations {
		keys[i], _ = space.NameKey(c.Name)
	}
	begun := time.Now()
	atRisk, sum := terms.Seq(0), 0.0
	for _, m := range tr.Sends {
		if m.Retry {
			continue
		}
		k, c, now := keys[m.Conversation], &counters[m.Conversation], begun.Add(m.At)
		reserve := func() {
			step := p.next(k, c.cur, now)
			p.granted(k, c.cur, step, now)
			if c.cur+step > c.bound {
				atRisk += c.cur + step - c.bound
				c.bound = c.cur + step
			}
			r.reservations++
		}
		if c.cur == c.bound {
			reserve()
		}
		c.cur++
		atRisk--
		r.messages++
		if p.runsLow(k, c.bound-c.cur, 1) {
			reserve()
		}
		sum += float64(atRisk)
		r.most = max(r.most, atRisk)
	}
	r.wasted = sum / float64(r.messages)
	return r
}

// Run this test with -v to print the table in allocsvr/DESIGN.md.
func TestAdaptiveReservationSizeBeatsFixedSizesOnChatTraffic(t *testing.T) {
	tr := testdata.ChatTrace()
	adaptive := func(target time.Duration) Steps {
		return Steps{Adaptive: true, Min: DefaultMin, Max: DefaultMax, Target: target}
	}
	t.Logf("%d messages in %d conversations", tr.Messages, len(tr.Conversations))
	t.Logf("| policy | lost per machine crash, mean | at the worst moment | reservations per million messages |")
	results := map[string]traceResult{}
	for _, c := range []struct {
		name  string
		steps Steps
	}{
		{"fixed 10", Fixed(10)}, {"fixed 100", Fixed(100)}, {"fixed 1000", Fixed(1000)}, {"fixed 10 000", Fixed(10_000)},
		{"adaptive 10…10 000, 1 min", adaptive(time.Minute)},
		{"adaptive 10…10 000, 10 min", adaptive(10 * time.Minute)},
		{"adaptive 10…10 000, 1 h", adaptive(time.Hour)},
	} {
		r := playTrace(tr, c.steps)
		results[c.name] = r
		t.Logf("| %s | %.0f | %d | %.0f |", c.name, r.wasted, r.most, r.perMillion())
	}
	small, hundred, mid := results["fixed 10"], results["fixed 100"], results["adaptive 10…10 000, 10 min"]
	if mid.reservations > small.reservations/2 || mid.wasted > hundred.wasted/2 {
		t.Errorf("adaptive: %+v; fixed 10: %+v; fixed 100: %+v", mid, small, hundred)
	}
}
