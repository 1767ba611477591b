package config

import (
	"time"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/allocsvr"
	"github.com/seqsvr/seqsvr/allocsvr/requestid"
	"github.com/seqsvr/seqsvr/allocsvr/sections"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// ProblemOf builds the error for an invalid setting, given its name in the configuration file.
type ProblemOf func(key, format string, a ...any) error

// Steps holds the settings for the size of range reservations.
type Steps struct {
	Policy         string
	Step, Min, Max uint64
	Target         time.Duration
}

const (
	// policyAuto reserves a fixed count of numbers at a time for integer keys, and adapts the count
	// to the traffic for string keys. Most string keys are rarely used, so they reserve few numbers
	// and skip few after a machine loss.
	policyAuto     = "auto"
	policyFixed    = "fixed"
	policyAdaptive = "adaptive"
	stepMax        = 1 << 40
)

// Declare declares the keys as flags, and sets the defaults.
func (s *Steps) Declare(fs *pflag.FlagSet) {
	fs.StringVar(&s.Policy, "step-policy", policyAuto, "size of range reservations: fixed (step), adaptive (step_min to step_max, by allocation rate), or auto: fixed for uids, adaptive for names")
	fs.Uint64Var(&s.Step, "step", uint64(allocsvr.DefaultStep), "fixed: numbers reserved per key at a time, which may "+
		"be skipped if the machine is lost")
	fs.Uint64Var(&s.Min, "step-min", uint64(sections.DefaultMin), "adaptive: the minimum and initial step")
	fs.Uint64Var(&s.Max, "step-max", uint64(sections.DefaultMax), "adaptive: the maximum step, which limits the gap if the machine is lost")
	fs.DurationVar(&s.Target, "step-target", sections.DefaultTarget, "adaptive: how long one reservation should last")
}

// Check validates the settings, and returns one error for each invalid setting.
func (s *Steps) Check(problem ProblemOf) (problems []error) {
	add := func(key, format string, a ...any) { problems = append(problems, problem(key, format, a...)) }
	if s.Policy != policyAuto && s.Policy != policyFixed && s.Policy != policyAdaptive {
		add("step_policy", "%q: want auto, fixed or adaptive", s.Policy)
	}
	if s.Step < 1 || s.Step > stepMax {
		add("step", "%d is outside [1, 2^40]", s.Step)
	}
	s.adaptive().Problems(add)
	return problems
}

func (s *Steps) adaptive() sections.Steps {
	return sections.Steps{Adaptive: true, Min: terms.Seq(s.Min), Max: terms.Seq(s.Max), Target: s.Target}
}

// Rules returns the effective reservation size policies for uid keys and for name keys.
func (s *Steps) Rules() (uids, names sections.Steps) {
	fixed, adaptive := sections.Fixed(terms.Seq(s.Step)), s.adaptive()
	switch s.Policy {
	case policyFixed:
		return fixed, fixed
	case policyAdaptive:
		return adaptive, adaptive
	}
	return fixed, adaptive
}

// Requests holds the settings of the deduplication cache.
type Requests struct {
	Window     time.Duration
	EntriesMax int
}

const (
	requestWindowMin  = time.Second
	requestWindowMax  = 7 * 24 * time.Hour
	requestEntriesMin = 1000
	requestEntriesMax = 1 << 26
)

func (r *Requests) declare(fs *pflag.FlagSet) {
	fs.DurationVar(&r.Window, "request-window", requestid.DefaultWindow, "how long a request ID stays in the deduplication cache")
	fs.IntVar(&r.EntriesMax, "request-entries-max", 0, "maximum request IDs in the deduplication cache, at up to 48 bytes each inside and outside the arena; the oldest are evicted first; allow about 1,000 extra per section (0: a third of the arena)")
}

func (r *Requests) check(problem ProblemOf) (problems []error) {
	if r.Window < requestWindowMin || r.Window > requestWindowMax {
		problems = append(problems, problem("request_window", "%v is outside [%v, %v]", r.Window, requestWindowMin, requestWindowMax))
	}
	if r.EntriesMax != 0 && (r.EntriesMax < requestEntriesMin || r.EntriesMax > requestEntriesMax) {
		problems = append(problems, problem("request_entries_max", "%d is outside [%d, %d]", r.EntriesMax, requestEntriesMin, requestEntriesMax))
	}
	return problems
}
