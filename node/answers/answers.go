// Package answers defines the JSON documents that seqctl --output json and the HTTP API share.
// Fields may be added, but existing fields never change.
package answers

import (
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Allocated is the result of an allocation on one key.
type Allocated struct {
	Key           string `json:"key"`
	First         int64  `json:"first"`
	Count         int64  `json:"count"`
	Prev          int64  `json:"prev"`
	Discontinuity bool   `json:"discontinuity"`
	Replayed      bool   `json:"replayed"`
	// Skipped is the gap directly before the first allocated number. It is set
	// only if Discontinuity is true.
	Skipped *Skipped `json:"hole,omitempty"`
	// WindowSince is a timestamp. Retries are detected only for requests first sent after it.
	WindowSince string `json:"window_since,omitempty"`
}

// Skipped is a gap: a range whose numbers may or may not have been issued. Both bounds are inclusive.
type Skipped struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// AllocatedOf converts a successful allocation result.
func AllocatedOf(r *client.Result) *Allocated {
	a := &Allocated{Key: r.Key.Text(), First: r.First, Count: r.Count, Prev: r.Prev, Replayed: r.Replayed}
	if h := r.Discontinuity; h != nil {
		a.Discontinuity, a.Skipped = true, &Skipped{h.From, h.To}
	}
	if !r.WindowSince.IsZero() {
		a.WindowSince = r.WindowSince.UTC().Format(time.RFC3339Nano)
	}
	return a
}

// Current is the last number of a key.
type Current struct {
	Key     string `json:"key"`
	Current int64  `json:"current"`
}

// CurrentOf converts the result of a successful read.
func CurrentOf(r *client.Reading) Current { return Current{r.Key.Text(), r.Current} }

// Difference compares the last number that a consumer has seen with the key's current value.
type Difference struct {
	Key     string `json:"key"`
	Last    int64  `json:"last"`
	Current int64  `json:"current"`
	Missing int64  `json:"missing"`
	// InGaps counts the missing numbers that the cluster recorded as gaps, which may contain
	// issued numbers. It is -1 if the stores could not be queried. Only with 0 is Missing exact.
	InGaps int64 `json:"in_holes"`
	// Ahead is how far the consumer's last number is above the key's current value, or 0.
	Ahead int64 `json:"ahead,omitempty"`
	// Unused is true if the key's counter is above 0 only because a backup was restored. A restore
	// advances all counters, even those with no recorded use.
	Unused bool `json:"unused,omitempty"`
}

// DifferenceOf converts a successful diff result.
func DifferenceOf(d *client.Difference) Difference {
	return Difference{d.Key.Text(), d.Last, d.Current, d.Missing, d.InHoles, d.Ahead, d.Unused()}
}

// Gaps lists the recorded gaps of a key.
type Gaps struct {
	Key  string `json:"key"`
	Gaps []Gap  `json:"gaps"`
}

// Gap is an inclusive range of numbers that may or may not have been issued, with its cause.
type Gap struct {
	From  int64  `json:"from"`
	To    int64  `json:"to"`
	Cause string `json:"cause"`
}

// GapsOf converts a key's gaps.
func GapsOf(key client.Key, gaps []client.Gap) Gaps {
	a := Gaps{key.Text(), []Gap{}}
	for _, g := range gaps {
		a.Gaps = append(a.Gaps, Gap(g))
	}
	return a
}

// Owner identifies the Set, section and AllocSvr that serve a key.
type Owner struct {
	Key     string `json:"key"`
	Set     string `json:"set"`
	Section uint32 `json:"section"`
	Epoch   uint64 `json:"epoch"`
	// Owner and Addr are empty while the section is unowned.
	Owner   string `json:"owner"`
	Addr    string `json:"addr"`
	Version uint64 `json:"version"`
}

// OwnerOf builds an Owner from a key and its route.
func OwnerOf(key client.Key, r client.Route) Owner {
	return Owner{key.Text(), r.Set, r.Section, r.Epoch, r.Owner, r.Addr, r.Version}
}

// Drained is the result of a drain.
type Drained struct {
	Node  string `json:"node"`
	Moved uint32 `json:"moved"`
	MS    uint64 `json:"ms"`
	// Lost counts the sections that were reassigned without a clean handover. Their keys may skip
	// numbers.
	Lost uint64 `json:"lost"`
}

// Undrained is the result of returning a drained node to service.
type Undrained struct {
	Node     string `json:"node"`
	Draining bool   `json:"draining"`
}

// Rebalanced is the result of a rebalance.
type Rebalanced struct {
	Moves  uint32 `json:"moves"`
	DryRun bool   `json:"dry_run"`
	// Moving counts the sections that were already changing owner before the rebalance.
	Moving uint32 `json:"moving"`
	// Plan has one human-readable line per section move.
	Plan []string `json:"plan"`
}

// RebalancedOf converts the leader's rebalance reply.
func RebalancedOf(rep *seqpb.RebalanceReply, dryRun bool) Rebalanced {
	return Rebalanced{rep.Moves, dryRun, rep.Moving, append([]string{}, rep.Plan...)}
}

// Event is an entry of the cluster's event log.
type Event struct {
	Number uint64 `json:"number"`
	Time   string `json:"time"`
	Event  string `json:"event"`
	Set    string `json:"set"`
	About  string `json:"about"`
	// User and From are empty for actions that the cluster took automatically.
	User   string `json:"user,omitempty"`
	From   string `json:"from,omitempty"`
	Failed bool   `json:"failed"`
	Detail string `json:"detail,omitempty"`
}

// EventOf converts an event log entry.
func EventOf(e *seqpb.Event) Event {
	at := time.UnixMilli(int64(e.TimeMs)).UTC().Format(time.RFC3339Nano)
	return Event{e.Number, at, e.Kind, e.Set, e.About, e.User, e.From, e.Failed, e.Detail}
}
