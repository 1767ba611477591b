package sections

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Steps says how far raises go: the numbers that the loss of a machine may cost
// a key, against the raises that traffic costs. The zero value says nothing.
type Steps struct {
	Adaptive bool
	// Step of each raise, if not Adaptive.
	Step terms.Seq
	// Min and Max bound an adaptive step; Target is how long one is to last.
	Min, Max terms.Seq
	Target   time.Duration
	// Keys of which is known at once how fast their numbers go, at 16 bytes each; 0 is DefaultAdaptiveKeys.
	Keys int
}

// Fixed is the same step for every raise.
func Fixed(step terms.Seq) Steps { return Steps{Step: step} }

// Adaptive is that of the defaults.
func Adaptive() Steps {
	return Steps{Adaptive: true, Min: DefaultMin, Max: DefaultMax, Target: DefaultTarget}
}

// The defaults of adaptive steps, and their limits.
const (
	DefaultMin          terms.Seq = 10
	DefaultMax          terms.Seq = 10_000
	DefaultTarget                 = 10 * time.Minute
	DefaultAdaptiveKeys           = 1 << 18 // 4 MB
	AdaptiveMaxMax      terms.Seq = 1<<31 - 1
	TargetMin                     = 100 * time.Millisecond
	TargetMax                     = 24 * time.Hour
)

// Largest is the largest step of any key: what the loss of a machine may cost one.
func (s Steps) Largest() terms.Seq {
	if s.Adaptive {
		return s.Max
	}
	return s.Step
}

// Least is the smallest.
func (s Steps) Least() terms.Seq {
	if s.Adaptive {
		return s.Min
	}
	return s.Step
}

// Check says what is wrong with it.
func (s Steps) Check() error {
	switch {
	case !s.Adaptive && (s.Step < 1 || s.Step > terms.MaxSeq):
		return fmt.Errorf("a step of %d is outside [1, %d]", s.Step, terms.MaxSeq)
	case !s.Adaptive:
		return nil
	case s.Min < 1:
		return errors.New("the minimum step must be at least 1")
	case s.Max < s.Min:
		return fmt.Errorf("the maximum step, %d, is below the minimum, %d", s.Max, s.Min)
	case s.Max > AdaptiveMaxMax:
		return fmt.Errorf("the maximum step, %d, is above %d", s.Max, AdaptiveMaxMax)
	case s.Target < TargetMin || s.Target > TargetMax:
		return fmt.Errorf("a target of %v is outside [%v, %v]", s.Target, TargetMin, TargetMax)
	}
	return nil
}

// stepBuckets are the upper ends of the step histogram's buckets; one more has the rest.
var stepBuckets = [...]terms.Seq{1, 10, 30, 100, 300, 1000, 3000, 10_000, 30_000, 100_000, 1_000_000}

// SpaceSteps is what there is to know of the raises of one space in this session.
type SpaceSteps struct {
	Space string
	Steps Steps
	// Raises that came about, and the Numbers that they asked for.
	Raises, Numbers uint64
	// UpTo counts, per upper end of a step, the raises of a step up to it.
	UpTo map[float64]uint64
}

// with has more spaces; what is known of those that were there stays.
func (s *Spaces) with(all []terms.Space, steps func(terms.Space) Steps) *Spaces {
	next := &Spaces{all: all, steps: slices.Clone(s.steps)}
	for i, sp := range all {
		if sp.Exact || sp.SwitchedMS != 0 {
			next.special = append(next.special, make([]*terms.Space, max(0, int(sp.ID)+1-len(next.special)))...)
			next.special[sp.ID] = &all[i]
		}
		for len(next.steps) <= int(sp.ID) {
			next.steps = append(next.steps, nil)
		}
		if next.steps[sp.ID] == nil {
			next.steps[sp.ID] = newSpaceSteps(sp.Name, steps(sp))
		}
	}
	return next
}

// Steps is what there is to know of the raises in each space, in the order of their ids.
func (s *Spaces) Steps() []SpaceSteps {
	var all []SpaceSteps
	for _, st := range s.steps {
		if st == nil {
			continue
		}
		l := SpaceSteps{Space: st.name, Steps: st.Steps, Numbers: st.sum.Load(), UpTo: make(map[float64]uint64, len(stepBuckets))}
		for i, b := range stepBuckets {
			l.Raises += st.raises[i].Load()
			l.UpTo[float64(b)] = l.Raises
		}
		l.Raises += st.raises[len(stepBuckets)].Load()
		all = append(all, l)
	}
	return all
}
