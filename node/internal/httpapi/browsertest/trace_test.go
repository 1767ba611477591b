package browsertest

import (
	"encoding/json"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/tracing"
	"github.com/chromedp/chromedp"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// step is one event of a Chromium performance trace. Times are in microseconds.
type step struct {
	Name      string  `json:"name"`
	Phase     string  `json:"ph"`
	Process   int     `json:"pid"`
	Thread    int     `json:"tid"`
	At        float64 `json:"ts"`
	Processor float64 `json:"tdur"`
	Took      float64 `json:"dur"`
}

// traced records a browser trace while the callback loads a page, and returns the page's CPU cost.
func (p page) traced(do func()) (l renderCost) {
	p.Helper()
	var steps []step
	done := make(chan struct{})
	err := chromedp.Listen(p.ctx, func(event any) {
		switch e := event.(type) {
		case *tracing.EventDataCollected:
			for _, line := range e.Value {
				var s step
				if err := json.Unmarshal(line, &s); err != nil {
					p.Errorf("%s: %v", line, err)
				}
				steps = append(steps, s)
			}
		case *tracing.EventTracingComplete:
			close(done)
		}
	})
	testenv.Must(p, err)
	p.call(tracing.Start, tracing.StartParams{TraceConfig: &tracing.TraceConfig{IncludedCategories: []string{"devtools.timeline", "disabled-by-default-devtools.timeline", "loading"}}})
	do()
	p.call(tracing.End, cdp.Empty{})
	select {
	case <-done:
	case <-p.ctx.Done():
		p.Fatal("the browser does not end its record")
	}
	var painted step
	for _, s := range steps {
		if s.Name == "firstContentfulPaint" {
			painted = s
		}
	}
	if painted.At == 0 {
		p.Fatal("the browser's record has no first paint")
	}
	for _, s := range steps {
		if s.Name != "RunTask" || s.Process != painted.Process || s.Thread != painted.Thread {
			continue
		}
		used := time.Duration(s.Processor) * time.Microsecond
		if s.At < painted.At {
			l.Paint += used
		}
		l.Longest = max(l.Longest, used)
	}
	if l.Paint == 0 {
		p.Fatal("the browser does not know what its tasks take of the processor")
	}
	return l
}
