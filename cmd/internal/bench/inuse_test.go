package bench

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

// unreadable is a target whose counters cannot be read.
type unreadable struct{ *fake }

func (unreadable) current(context.Context, []int, []uint64) error { return errFake }

func TestCountersInUseCauseAQuestionOrARefusal(t *testing.T) {
	declined := errors.New("declined")
	const all, sampled = "warning: 5000 of the 5000 counters", "warning: 1000 of 1000 sampled counters"
	for name, c := range map[string]struct {
		start                               uint64
		terminal, yes, noVerify, unreadable bool
		answer                              error
		warning                             string
	}{
		"new counters":               {terminal: true},
		"new counters, not verified": {terminal: true, noVerify: true},
		"declined":                   {start: 7, terminal: true, answer: declined, warning: all},
		"accepted":                   {start: 7, terminal: true, warning: all},
		"no terminal":                {start: 7, answer: errInUse, warning: all},
		"new counters, no terminal":  {},
		"--yes, no terminal":         {start: 7, yes: true},
		"--yes":                      {start: 7, terminal: true, yes: true},
		"not verified":               {start: 7, terminal: true, noVerify: true, answer: declined, warning: sampled},
		"unreadable":                 {noVerify: true, unreadable: true, answer: errInUse, warning: "could not be read (no answer)"},
	} {
		f, asked := &fake{start: c.start}, false
		cfg := &config{
			target: targetNative, mode: modeSingle, dist: distUniform, output: "json", callers: 1, batch: 1,
			keys: 5000, touch: true, duration: time.Millisecond, yes: c.yes, noVerify: c.noVerify,
		}
		if c.terminal {
			cfg.confirm = func(string) error {
				asked = true
				return c.answer
			}
		}
		open := func(ctx context.Context, cfg *config) (target, error) {
			opened, err := f.open(ctx, cfg)
			if c.unreadable {
				opened = unreadable{f}
			}
			return opened, err
		}
		var stderr bytes.Buffer
		err := bench(t.Context(), cfg, open, io.Discard, &stderr)
		if !errors.Is(err, c.answer) || (f.calls == 0) != (c.answer != nil) {
			t.Errorf("%s: %d calls, and the error %v", name, f.calls, err)
		}
		warns := c.warning != ""
		if asked != (warns && c.terminal) || (stderr.Len() > 0) != warns || !strings.Contains(stderr.String(), c.warning) {
			t.Errorf("%s: asked is %v, and stderr has %q", name, asked, &stderr)
		}
	}
}

func TestSampleHasTheFirstKeysAndReachesTheLastOnes(t *testing.T) {
	for _, total := range []int{1, bulkKeys / 2, bulkKeys/2 + 1, bulkKeys, bulkKeys + 1, keysMax} {
		keys := sampleKeys(total)
		first, last := min(total, bulkKeys/2)-1, keys[len(keys)-1]
		distinct := len(slices.Compact(slices.Clone(keys)))
		if distinct != min(total, bulkKeys) || keys[first] != first || last >= total || last < total-total/100-1 {
			t.Errorf("%d keys: %d are sampled, up to %d", total, distinct, last)
		}
	}
}
