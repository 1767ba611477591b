package check

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/chaos/history"
)

// Kind classifies a violation.
type Kind string

const (
	// Duplicate means that a number was issued to two operations.
	Duplicate Kind = "duplicate"
	// Replay means that one request ID got two different results.
	Replay Kind = "replay"
	// Reorder means that an allocation got a lower number than one that had finished before it
	// started.
	Reorder Kind = "reorder"
	// StaleRead means that a read returned a lower number than a client had already received.
	StaleRead Kind = "stale read"
	// FutureRead means that a read returned a number that had not been issued yet.
	FutureRead Kind = "read from the future"
	// TornRead means that a read saw only part of a multi-number allocation.
	TornRead Kind = "torn read"
	// Undeclared means that numbers were skipped silently. They lie in no reported gap, and no call
	// with an unknown outcome can have consumed them.
	Undeclared Kind = "undeclared gap"
	// Unannounced means that the first allocation after a recorded gap did not report the gap.
	Unannounced Kind = "unannounced gap"
	// Inexact means that a key in a gapless space skipped a number or gave one request two results.
	Inexact Kind = "not 1..n"
	// ExcessLoss means that a key skipped more numbers than the injected faults can explain.
	ExcessLoss Kind = "excess loss"
	// Unavailable means that a key was unavailable for longer than allowed, or never recovered.
	Unavailable Kind = "unavailable"
	// FailedCall means that a client's call failed during planned maintenance, such as a drain.
	FailedCall Kind = "failed call"
	// Malformed means that a reply is invalid regardless of the other operations.
	Malformed Kind = "malformed answer"
)

// Guarantee returns the name of the guarantee that this kind of violation breaks.
func (k Kind) Guarantee() string {
	switch k {
	case Duplicate, Replay:
		return "G1"
	case Reorder, StaleRead, FutureRead, TornRead:
		return "G2"
	case Undeclared, Unannounced, Inexact:
		return "G3"
	case ExcessLoss:
		return "G4"
	case Unavailable, FailedCall:
		return "G5"
	}
	return "G7"
}

// Violation is one broken guarantee with the operations that show it.
type Violation struct {
	Guarantee string       `json:"guarantee"`
	Kind      Kind         `json:"kind"`
	Key       string       `json:"key"`
	Detail    string       `json:"detail"`
	Ops       []history.Op `json:"ops,omitempty"`
}

func (v Violation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s, key %s: %s", v.Guarantee, v.Kind, v.Key, v.Detail)
	for _, o := range v.Ops {
		b.WriteString("\n    " + o.String())
	}
	return b.String()
}

// Report is the result of a check, in the form that seqchaos prints.
type Report struct {
	Seed       uint64         `json:"seed"`
	Operations int            `json:"operations"`
	Faults     map[string]int `json:"faults"`
	Skipped    []string       `json:"skipped"`
	// Duplicates counts numbers issued twice and request IDs with two different results.
	Duplicates int `json:"duplicates"`
	// OrderViolations counts the pairs of operations, including reads, in which the later one got
	// the lower number.
	OrderViolations int `json:"order_violations"`
	UndeclaredGaps  int `json:"undeclared_gaps"`
	// DeclaredGaps counts the distinct declared gaps, and NumbersLost the numbers in them that no
	// client received.
	DeclaredGaps     int              `json:"declared_gaps"`
	NumbersLost      int64            `json:"numbers_lost"`
	MaxUnavailableMS map[string]int64 `json:"max_unavailable_ms"`
	OK               bool             `json:"ok"`

	Keys      int `json:"keys"`
	Allocated int `json:"allocated"`
	// ExactKeys counts the keys that were checked for a gapless sequence 1..n.
	ExactKeys int `json:"exact_keys,omitempty"`
	// Failed and Unknown count operations by outcome.
	Failed  int `json:"failed"`
	Unknown int `json:"unknown"`
	// Excess, Outages and MalformedAnswers count three kinds of violation: too many skipped
	// numbers, unavailability, and invalid replies.
	Excess           int `json:"excess_losses"`
	Outages          int `json:"outages"`
	MalformedAnswers int `json:"malformed_answers"`
	// Unproven counts the keys with missing numbers that the checker could neither explain nor
	// prove to be a violation. These keys pass the check.
	Unproven int `json:"unproven"`
	// Violations holds the first Options.Keep violations, ordered by key.
	Violations []Violation `json:"violations,omitempty"`
	// Incomplete is true if the run found no violation but did not inject every requested fault.
	Incomplete bool `json:"incomplete"`
	// Simulation holds the results of the faults that seqchaos ran in the simulator instead of on
	// real processes.
	Simulation *history.Simulation `json:"simulation,omitempty"`
}

// Has reports whether Violations contains a violation of the given kind.
func (r *Report) Has(k Kind) bool {
	return slices.ContainsFunc(r.Violations, func(v Violation) bool { return v.Kind == k })
}

// Err returns nil if the history passed, and otherwise an error that lists the violations.
func (r *Report) Err() error {
	if r.OK {
		return nil
	}
	var b strings.Builder
	fmt.Fprintf(&b, "history of %d operations (seed %d) breaks the guarantees: duplicates %d, order %d, undeclared gaps %d, excess losses %d, outages %d, malformed %d",
		r.Operations, r.Seed, r.Duplicates, r.OrderViolations, r.UndeclaredGaps, r.Excess, r.Outages, r.MalformedAnswers)
	for _, v := range r.Violations {
		b.WriteString("\n  " + v.String())
	}
	return errors.New(b.String())
}

func (r *Report) add(keep int, weight int, v Violation) {
	v.Guarantee = v.Kind.Guarantee()
	switch v.Guarantee {
	case "G1":
		r.Duplicates += weight
	case "G2":
		r.OrderViolations += weight
	case "G3":
		r.UndeclaredGaps += weight
	case "G4":
		r.Excess += weight
	case "G5":
		r.Outages += weight
	default:
		r.MalformedAnswers += weight
	}
	if len(r.Violations) < keep {
		r.Violations = append(r.Violations, v)
	}
}

// WriteJSON writes the report as one object on one line.
func (r *Report) WriteJSON(w io.Writer) error {
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	return enc.Encode(r)
}
