package sections

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Steps is a policy for the size of range reservations. Larger steps need fewer reservations but
// leave larger gaps after a machine loss. The zero value means unset.
type Steps struct {
	Adaptive bool
	// Step is the size of every reservation if Adaptive is false.
	Step terms.Seq
	// Min and Max bound an adaptive step. Target is how long one step should last.
	Min, Max terms.Seq
	Target   time.Duration
	// Keys is the number of keys whose rate is tracked, at 16 bytes each. Zero means
	// DefaultAdaptiveKeys.
	Keys int
}

// Fixed returns a policy with the same step for every reservation.
func Fixed(step terms.Seq) Steps { return Steps{Step: step} }

// Adaptive returns the adaptive policy with default settings.
func Adaptive() Steps {
	return Steps{Adaptive: true, Min: DefaultMin, Max: DefaultMax, Target: DefaultTarget}
}

// Defaults and limits for adaptive steps.
const (
	DefaultMin          terms.Seq = 10
	DefaultMax          terms.Seq = 10_000
	DefaultTarget                 = 10 * time.Minute
	DefaultAdaptiveKeys           = 1 << 18 // Tracking this many keys takes 4 MB.
	AdaptiveMaxMax      terms.Seq = 1<<31 - 1
	TargetMin                     = 100 * time.Millisecond
	TargetMax                     = 24 * time.Hour
)

// Largest returns the maximum step, which bounds a key's gap after a machine loss.
func (s Steps) Largest() terms.Seq {
	if s.Adaptive {
		return s.Max
	}
	return s.Step
}

// Least returns the minimum step.
func (s Steps) Least() terms.Seq {
	if s.Adaptive {
		return s.Min
	}
	return s.Step
}

// Check validates the policy.
func (s Steps) Check() (err error) {
	s.Problems(func(setting, format string, a ...any) {
		err = errors.Join(err, fmt.Errorf(setting+": "+format, a...))
	})
	return err
}

// Problems calls report for each invalid field, with the name of the field's setting.
func (s Steps) Problems(report func(setting, format string, a ...any)) {
	if !s.Adaptive {
		if s.Step < 1 || s.Step > terms.MaxSeq {
			report("step", "%d is outside [1, %d]", s.Step, terms.MaxSeq)
		}
		return
	}
	if s.Max < 1 || s.Max > AdaptiveMaxMax {
		report("step_max", "%d is outside [1, %d]", s.Max, AdaptiveMaxMax)
	}
	if s.Min < 1 || s.Min > s.Max && s.Max > 0 {
		report("step_min", "%d is outside [1, step_max = %d]", s.Min, s.Max)
	}
	if s.Target < TargetMin || s.Target > TargetMax {
		report("step_target", "%v is outside [%v, %v]", s.Target, TargetMin, TargetMax)
	}
}

// stepBuckets holds the upper bounds of the reservation size histogram's buckets.
var stepBuckets = [...]terms.Seq{1, 10, 30, 100, 300, 1000, 3000, 10_000, 30_000, 100_000, 1_000_000}

// SpaceSteps summarizes one space's range reservations in this session.
type SpaceSteps struct {
	Space string
	Steps Steps
	// Reservations is the number of successful range reservations. Numbers is their total size.
	Reservations, Numbers uint64
	// UpTo is a cumulative histogram: for each bound, the number of reservations of at most that
	// size.
	UpTo map[float64]uint64
}

// withSpaces returns a copy that holds the given spaces. Existing spaces keep their adaptive steps
// and statistics.
func (s *Spaces) withSpaces(all []terms.Space, steps func(terms.Space) Steps, resident func(terms.Space) bool) *Spaces {
	next := &Spaces{all: all, byID: slices.Clone(s.byID)}
	for _, sp := range all {
		served := servedSpace{steps: s.at(sp.ID).steps, resident: resident(sp)}
		if served.steps == nil {
			served.steps = newSpaceSteps(sp.Name, steps(sp))
		}
		if sp.Exact || sp.SwitchedMS != 0 {
			served.everExact = s.switchedLocally(sp)
			served.overlapEnd = s.overlapEnd(served.everExact)
		}
		if sp.Dropped {
			served.dropped = status.DroppedSpace(sp.Name)
		}
		for len(next.byID) <= int(sp.ID) {
			next.byID = append(next.byID, servedSpace{})
		}
		next.byID[sp.ID] = served
	}
	return next
}

// switchedLocally returns the space with the time of its last switch on this node's clock. The
// directory's clock may be behind, which would cut short the overlap in which retries are found.
func (s *Spaces) switchedLocally(sp terms.Space) *terms.Space {
	i := slices.IndexFunc(s.all, func(old terms.Space) bool { return old.ID == sp.ID })
	switch {
	case i < 0 || sp.SwitchedMS == 0:
	case s.all[i].SwitchedMS == sp.SwitchedMS:
		return s.at(sp.ID).everExact
	default:
		sp.SwitchedMS = max(sp.SwitchedMS, time.Now().UnixMilli())
	}
	return &sp
}

// overlapEnd returns when the overlap ends, for a result of switchedLocally.
func (s *Spaces) overlapEnd(sp *terms.Space) time.Time {
	if old := s.at(sp.ID); old.everExact == sp {
		return old.overlapEnd
	}
	now := time.Now()
	return now.Add(terms.SwitchOverlap - max(0, now.Sub(time.UnixMilli(sp.SwitchedMS))))
}

// Overlaps reports whether the key's space was switched within terms.SwitchOverlap.
func (s *Spaces) Overlaps(k terms.Key) bool {
	sp := s.EverExact(k)
	return sp != nil && sp.SwitchedMS != 0 && time.Now().Before(s.at(k.Space).overlapEnd)
}

// Steps returns the reservation statistics of each live space, ordered by space ID.
func (s *Spaces) Steps() []SpaceSteps {
	var all []SpaceSteps
	for id, served := range s.byID {
		st := served.steps
		if st == nil || terms.IsDropped(s.all, terms.SpaceID(id)) {
			continue
		}
		l := SpaceSteps{Space: st.name, Steps: st.Steps, Numbers: st.sum.Load(), UpTo: make(map[float64]uint64, len(stepBuckets))}
		for i, b := range stepBuckets {
			l.Reservations += st.reservations[i].Load()
			l.UpTo[float64(b)] = l.Reservations
		}
		l.Reservations += st.reservations[len(stepBuckets)].Load()
		all = append(all, l)
	}
	return all
}
