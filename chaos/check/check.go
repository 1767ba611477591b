package check

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// Options configures a check. The zero value selects the defaults.
type Options struct {
	// Step is the largest reservation step in use; 0 means History.Step, or 10,000 if that is
	// unset.
	Step int64
	// Settle is how long after a fault has ended it is still blamed for slow or failed calls; 0
	// means 3 s.
	Settle time.Duration
	// Limits is the longest time that a key may be unavailable, by fault name. A fault without an
	// entry has no limit.
	Limits map[string]time.Duration
	// Keep is how many violations the report shows; 0 means 20. All are counted.
	Keep int
}

const (
	defaultStep   = 10_000
	defaultSettle = 3 * time.Second
	defaultKeep   = 20
	forever       = math.MaxInt64
)

// Check verifies a history and returns the report.
func Check(h *history.History, o Options) *Report {
	o.Step = cmp.Or(o.Step, h.Step, defaultStep)
	o.Settle = cmp.Or(o.Settle, defaultSettle)
	o.Keep = cmp.Or(o.Keep, defaultKeep)
	c := &checker{h: h, o: o, r: &Report{
		Seed: h.Seed, Operations: len(h.Ops),
		Faults: map[string]int{}, Skipped: append([]string{}, h.Skipped...),
		MaxUnavailableMS: map[string]int64{},
	}}
	for _, f := range h.Faults {
		c.r.Faults[f.Name]++
		c.end = max(c.end, f.End)
	}
	for i := range h.Ops {
		c.end = max(c.end, h.Ops[i].Call, h.Ops[i].Return)
	}
	for _, k := range byKey(h) {
		c.checkKey(k)
	}
	r := c.r
	r.OK = r.Duplicates+r.OrderViolations+r.UndeclaredGaps+r.Excess+r.Outages+r.MalformedAnswers == 0
	return r
}

type keyOps struct {
	key  string
	ops  []int
	gaps []history.Gap
}

func byKey(h *history.History) []*keyOps {
	m := map[string]*keyOps{}
	var all []*keyOps
	at := func(key string) *keyOps {
		k := m[key]
		if k == nil {
			k = &keyOps{key: key}
			m[key] = k
			all = append(all, k)
		}
		return k
	}
	for i := range h.Ops {
		k := at(h.Ops[i].Key)
		k.ops = append(k.ops, i)
	}
	for _, g := range h.Gaps {
		k := at(g.Key)
		k.gaps = append(k.gaps, g)
	}
	slices.SortFunc(all, func(a, b *keyOps) int { return cmp.Compare(a.key, b.key) })
	return all
}

type checker struct {
	h   *history.History
	o   Options
	r   *Report
	end int64 // the latest timestamp in the history
}

func (c *checker) fail(k Kind, weight int, key, detail string, ops ...int) {
	v := Violation{Kind: k, Key: key, Detail: detail}
	for _, i := range ops {
		v.Ops = append(v.Ops, c.h.Ops[i])
	}
	c.r.add(c.o.Keep, weight, v)
}

func (c *checker) checkKey(k *keyOps) {
	c.r.Keys++
	l := c.line(k)
	c.checkDuplicates(l)
	c.checkOrder(l)
	c.checkGaps(l)
	c.checkLoss(l)
	c.checkExact(k)
	c.checkAvailable(k)
}

// lossesBetween counts the machine losses that may have affected the key in the given time
// interval.
func (c *checker) lossesBetween(l *numberLine, from, to int64) int {
	n := 0
	for i := range c.h.Faults {
		if f := &c.h.Faults[i]; c.mayAffect(l, f, from, to) {
			n += f.Losses
		}
	}
	return n
}

// mayAffect reports whether a fault may have affected the key in the given time interval.
func (c *checker) mayAffect(l *numberLine, f *history.Fault, from, to int64) bool {
	return (len(f.Keys) == 0 || slices.Contains(f.Keys, l.key)) && f.Start < to && f.End+int64(c.o.Settle) >= from
}
