package admission

import (
	"encoding/json"
	"os"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// flowTrace is a trace of sdks/conformance/flow.json, which the other SDKs replay too.
type flowTrace struct {
	Name  string
	Steps []struct {
		Event                       string
		At, Sent, Lag               int64
		Keys, Limit, Times, Granted int
		InFlight                    int `json:"in_flight"`
		Reports, Full, Congested    bool
		Silent                      bool
	}
}

func flowTraces(t *testing.T) (traces struct{ Window, Budget []flowTrace }) {
	text, err := os.ReadFile("../../sdks/conformance/flow.json")
	testenv.Must(t, err)
	testenv.Must(t, json.Unmarshal(text, &traces))
	if len(traces.Window) == 0 || len(traces.Budget) == 0 {
		t.Fatal("the file has no traces")
	}
	return traces
}

func TestClientLimitFollowsTheSharedTraces(t *testing.T) {
	for _, trace := range flowTraces(t).Window {
		l := clientLimit{limit: clientInitial}
		for i, s := range trace.Steps {
			now, sent := time.UnixMilli(s.At), time.UnixMilli(s.Sent)
			switch s.Event {
			case "answer":
				l.answered(now, Answer{Sent: sent, Keys: s.Keys, Congested: s.Reports, Full: s.Full}, s.InFlight)
			case "review":
				l.review(now, time.Duration(s.Lag)*ms, s.InFlight)
			case "refusal":
				l.refused(now, sent, s.InFlight)
			case "miss":
				l.missed = now
			default:
				t.Fatalf("unknown event %q", s.Event)
			}
			if l.limit != s.Limit || l.congested(now) != s.Congested || l.silent(now) != s.Silent {
				t.Errorf("%s, step %d: limit %d, congested %v, want %+v", trace.Name, i, l.limit, l.congested(now), s)
			}
		}
	}
}

func TestBudgetFollowsTheSharedTraces(t *testing.T) {
	for _, trace := range flowTraces(t).Budget {
		var b Budget
		for i, s := range trace.Steps {
			now, granted := time.UnixMilli(s.At), 0
			switch s.Event {
			case "spend", "spend_spare":
				spend := map[string]func(time.Time) bool{"spend": b.Spend, "spend_spare": b.SpendSpare}[s.Event]
				for granted < 100 && spend(now) {
					granted++
				}
			case "earn":
				for range s.Times {
					b.Earn()
				}
			case "freeze":
				b.Freeze(now)
			case "thaw":
				b.Thaw()
			default:
				t.Fatalf("unknown event %q", s.Event)
			}
			if granted != s.Granted {
				t.Errorf("%s, step %d: %d requests, want %d", trace.Name, i, granted, s.Granted)
			}
		}
	}
}
