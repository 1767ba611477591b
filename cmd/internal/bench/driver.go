package bench

import (
	"context"
	"fmt"
	"io"
	"time"
)

// Driver increments the counter of each name and stores the new values in numbers.
// It is called concurrently. After an error, any of the increments may have happened.
type Driver func(names []string, numbers []uint64) error

// Load describes a benchmark run. Unless NoVerify is set, its keys must never have been used
// before. Its fields match seqbench's flags.
type Load struct {
	Workload, Dist   string
	Callers, Keys    int
	FirstKey, Seed   uint64
	Rate             float64
	Warmup, Duration time.Duration
	Touch, NoVerify  bool
	// UIDs makes the driver's names decimal numbers.
	UIDs bool
	// Prepared, if set, is called after the keys have been set up and before the warm-up.
	Prepared func()
	// Observe, if set, is called when the measurement starts. Its channel is closed when the
	// measurement ends.
	Observe func(done <-chan struct{})
}

// Report is what seqbench prints with --output json.
type Report = reportJSON

// Run measures a driver until the duration has passed or ctx ends.
// A wrong number is an error; failed calls are only counted in the report.
func Run(ctx context.Context, d Driver, l Load) (*Report, error) {
	c := &config{
		workload: l.Workload, dist: l.Dist, callers: l.Callers, keys: l.Keys, batch: 1,
		firstKey: l.FirstKey, seed: l.Seed, rate: l.Rate,
		warmup: l.Warmup, duration: l.Duration, touch: l.Touch, noVerify: l.NoVerify,
		yes: true, // A driver cannot read its counters.
	}
	m := newMeasurement(c, &driverTarget{d, &keyset{first: l.FirstKey, names: !l.UIDs}})
	if err := m.prepare(ctx, io.Discard); err != nil {
		return nil, err
	}
	if l.Prepared != nil {
		l.Prepared()
	}
	r := m.report(m.run(ctx, func(m *measurement) {
		if l.Observe != nil {
			l.Observe(m.stop)
		}
	}))
	if r.Violations > 0 {
		return nil, fmt.Errorf("%d violations, the first: %s", r.Violations, m.verify.found[0])
	}
	return r, nil
}

type driverTarget struct {
	driver Driver
	ks     *keyset
}

func (t *driverTarget) keys() *keyset  { return t.ks }
func (t *driverTarget) caller() caller { return &driverCaller{target: t} }
func (t *driverTarget) bulk() caller   { return t.caller() }
func (t *driverTarget) close() error   { return nil }

func (t *driverTarget) current(_ context.Context, _ []int, into []uint64) error {
	clear(into)
	return nil
}

type driverCaller struct {
	target  *driverTarget
	names   []string
	numbers []uint64
}

func (c *driverCaller) alloc(keys []int, into []number) {
	c.names, c.numbers = c.names[:0], c.numbers[:0]
	for _, k := range keys {
		c.names, c.numbers = append(c.names, c.target.ks.text(k)), append(c.numbers, 0)
	}
	if err := c.target.driver(c.names, c.numbers); err != nil {
		fail(into, err, true)
		return
	}
	for i, n := range c.numbers {
		into[i] = number{seq: n}
	}
}
