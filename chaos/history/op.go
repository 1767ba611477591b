package history

import (
	"fmt"
	"slices"
	"strings"
	"uuid"
)

// Kind is the type of an operation.
type Kind uint8

const (
	// Alloc requests N consecutive numbers of a key.
	Alloc Kind = 1
	// Current reads the last number issued, without allocating.
	Current Kind = 2
)

// Outcome is what the client can conclude about an operation's effect.
type Outcome uint8

const (
	// Unknown means that the client cannot tell whether the operation took effect, for example
	// because no reply arrived. It may still take effect at any later time. Unknown is the zero
	// value.
	Unknown Outcome = 0
	// OK means that the operation succeeded.
	OK Outcome = 1
	// Failed means that the operation definitely had no effect.
	Failed Outcome = 2
)

// RequestID is the idempotency token of an Alloc; the zero value means none.
type RequestID [16]byte

// IsZero reports whether the request ID is unset.
func (r RequestID) IsZero() bool { return r == RequestID{} }

func (r RequestID) String() string { return uuid.UUID(r).String() }

// MarshalText writes the id as a UUID.
func (r RequestID) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText reads a UUID.
func (r *RequestID) UnmarshalText(b []byte) error {
	if (*uuid.UUID)(r).UnmarshalText(b) != nil {
		return fmt.Errorf("request id %q is not a UUID", b)
	}
	return nil
}

// Op is one operation of one client on one key. Call and Return are timestamps in nanoseconds since
// the history began.
type Op struct {
	Client  int     `json:"client"`
	Kind    Kind    `json:"op"`
	Key     string  `json:"key"`
	N       uint32  `json:"n,omitempty"`
	Call    int64   `json:"call"`
	Return  int64   `json:"return,omitempty"`
	Outcome Outcome `json:"outcome"`
	// First and Count are the result of a successful Alloc.
	First int64  `json:"first,omitempty"`
	Count uint32 `json:"count,omitempty"`
	// Value is the result of a successful Current.
	Value int64 `json:"value,omitempty"`
	// GapFrom and GapTo are the inclusive ends of the gap that the reply declared. GapTo is 0 if
	// there was none.
	GapFrom  int64 `json:"hole_from,omitempty"`
	GapTo    int64 `json:"hole_to,omitempty"`
	Replayed bool  `json:"replayed,omitempty"`
	// WindowSince is the start time of the server's deduplication cache, in nanoseconds since the
	// history began, or 0 if unknown. Log.Return takes it as Unix nanoseconds and converts it.
	WindowSince int64     `json:"window_since,omitempty"`
	Request     RequestID `json:"request,omitzero"`
	// Err is the kind of error, such as "busy", or empty on success.
	Err string `json:"err,omitempty"`
}

// Last returns the last number of a successful Alloc.
func (o *Op) Last() int64 { return o.First + int64(o.Count) - 1 }

func (o Op) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "client %d %s %s", o.Client, o.Kind, o.Key)
	if o.N > 1 {
		fmt.Fprintf(&b, " n=%d", o.N)
	}
	fmt.Fprintf(&b, " called %d", o.Call)
	switch {
	case o.Outcome == OK && o.Kind == Current:
		fmt.Fprintf(&b, " answered %d: %d", o.Return, o.Value)
	case o.Outcome == OK:
		fmt.Fprintf(&b, " answered %d: %d..%d", o.Return, o.First, o.Last())
	default:
		fmt.Fprintf(&b, " %s %s", o.Outcome, o.Err)
	}
	if o.GapTo != 0 {
		fmt.Fprintf(&b, " gap %d..%d", o.GapFrom, o.GapTo)
	}
	if o.Replayed {
		b.WriteString(" replayed")
	}
	return b.String()
}

// Fault is a fault injection or planned operation that occurred while the clients ran.
type Fault struct {
	Name string `json:"fault"`
	Node string `json:"node,omitempty"`
	// Start and End are the timestamps at which the fault began and ended. They are equal for an
	// instantaneous fault such as a kill.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// Losses is how many AllocSvrs may have lost their in-memory counters, and so skipped their
	// reserved numbers. It is 1 for a machine loss or a pause longer than the lease, and 0 for a
	// planned operation or a process crash.
	Losses int `json:"losses,omitempty"`
	// Keys lists the keys that may have lost numbers. Empty means any key.
	Keys []string `json:"keys,omitempty"`
	// Margin is the safety margin that was added to every counter when the stores were restored.
	Margin int64 `json:"raised,omitempty"`
	// Planned marks a planned operation, which must not make any call fail.
	Planned bool `json:"planned,omitempty"`
}

// Gap is a recorded gap of a key, as read from the cluster after the run.
type Gap struct {
	Key   string `json:"gap"`
	From  int64  `json:"from"`
	To    int64  `json:"to"`
	Cause string `json:"cause,omitempty"`
}

// CauseAdvance is the Gap.Cause of a gap that an operator created by advancing a counter. Its
// numbers do not count as lost.
const CauseAdvance = "advance"

// History is the record of a whole run.
type History struct {
	Seed uint64
	// Step is the cluster's reservation step; 0 means the default.
	Step int64
	// Skipped names the requested faults that could not be injected.
	Skipped []string
	// Exact names the spaces that were in exact (gapless) mode throughout the run. Their
	// allocations have request IDs, and each was retried until it succeeded.
	Exact  []string
	Ops    []Op
	Faults []Fault
	Gaps   []Gap
	// Simulation is the part of the run that took place in the simulator, if any.
	Simulation *Simulation
}

// InSpaces reports whether a key, "SPACE/TEXT", is in one of the spaces.
func InSpaces(spaces []string, key string) bool {
	space, _, _ := strings.Cut(key, "/")
	return slices.Contains(spaces, space)
}

// Simulation summarizes a run in the simulator. The simulator has already checked the run's
// operations.
type Simulation struct {
	Faults     map[string]int `json:"faults"`
	Operations int            `json:"operations"`
	Violations []string       `json:"violations,omitempty"`
	// Log is the file with the events that led to a violation.
	Log string `json:"log,omitempty"`
}

func (k Kind) String() string    { return text(kindText[:], k) }
func (o Outcome) String() string { return text(outcomeText[:], o) }

var (
	kindText    = [...]string{Alloc: "alloc", Current: "current"}
	outcomeText = [...]string{Unknown: "unknown", OK: "ok", Failed: "failed"}
)

func text[T ~uint8](names []string, v T) string {
	if int(v) < len(names) && names[v] != "" {
		return names[v]
	}
	return fmt.Sprintf("(%d)", uint8(v))
}

func parse[T ~uint8](what string, names []string, b []byte) (T, error) {
	for i, n := range names {
		if n != "" && n == string(b) {
			return T(i), nil
		}
	}
	return 0, fmt.Errorf("unknown %s %q", what, b)
}

// MarshalText and UnmarshalText encode a Kind as its name.
func (k Kind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }
func (k *Kind) UnmarshalText(b []byte) (err error) {
	*k, err = parse[Kind]("op", kindText[:], b)
	return err
}

// MarshalText and UnmarshalText encode an Outcome as its name.
func (o Outcome) MarshalText() ([]byte, error) { return []byte(o.String()), nil }
func (o *Outcome) UnmarshalText(b []byte) (err error) {
	*o, err = parse[Outcome]("outcome", outcomeText[:], b)
	return err
}
