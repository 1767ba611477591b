// Package answers has what programs read: seqctl --output json and the HTTP API say the
// same. Fields may be added, and none changes.
package answers

import (
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Allocated is what a key was given.
type Allocated struct {
	Key           string `json:"key"`
	First         int64  `json:"first"`
	Count         int64  `json:"count"`
	Prev          int64  `json:"prev"`
	Discontinuity bool   `json:"discontinuity"`
	Replayed      bool   `json:"replayed"`
	// Hole is what the discontinuity declares, bounds inclusive.
	Hole *Hole `json:"hole,omitempty"`
	// WindowSince is since when the owner remembers request ids.
	WindowSince string `json:"window_since,omitempty"`
}

// Hole has inclusive bounds.
type Hole struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// AllocatedOf is the answer for a result without an error.
func AllocatedOf(r *client.Result) *Allocated {
	a := &Allocated{Key: r.Key.Text(), First: r.First, Count: r.Count, Prev: r.Prev, Replayed: r.Replayed}
	if h := r.Discontinuity; h != nil {
		a.Discontinuity, a.Hole = true, &Hole{h.From, h.To}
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

// CurrentOf is the answer for a reading without an error.
func CurrentOf(r *client.Reading) Current { return Current{r.Key.Text(), r.Current} }

// Difference is what a reader lacks of a key.
type Difference struct {
	Key     string `json:"key"`
	Last    int64  `json:"last"`
	Current int64  `json:"current"`
	Missing int64  `json:"missing"`
	// InHoles: see client.Difference.
	InHoles int64 `json:"in_holes"`
	// Ahead is by how much the reader claims numbers that were never issued.
	Ahead int64 `json:"ahead,omitempty"`
	// Unused: see client.Difference.
	Unused bool `json:"unused,omitempty"`
}

// DifferenceOf is the answer for a difference without an error.
func DifferenceOf(d *client.Difference) Difference {
	return Difference{d.Key.Text(), d.Last, d.Current, d.Missing, d.InHoles, d.Ahead, d.Unused()}
}

// Gaps are the declared holes of a key.
type Gaps struct {
	Key  string `json:"key"`
	Gaps []Gap  `json:"gaps"`
}

// Gap has inclusive bounds.
type Gap struct {
	From  int64  `json:"from"`
	To    int64  `json:"to"`
	Cause string `json:"cause"`
}

// GapsOf is the answer for a key's gaps.
func GapsOf(key client.Key, gaps []client.Gap) Gaps {
	a := Gaps{key.Text(), []Gap{}}
	for _, g := range gaps {
		a.Gaps = append(a.Gaps, Gap(g))
	}
	return a
}

// Owner is who serves a key.
type Owner struct {
	Key     string `json:"key"`
	Set     string `json:"set"`
	Section uint32 `json:"section"`
	Epoch   uint64 `json:"epoch"`
	// Owner and Addr are empty while nobody serves the section.
	Owner   string `json:"owner"`
	Addr    string `json:"addr"`
	Version uint64 `json:"version"`
}

// OwnerOf is the answer for a key's route.
func OwnerOf(key client.Key, r client.Route) Owner {
	return Owner{key.Text(), r.Set, r.Section, r.Epoch, r.Owner, r.Addr, r.Version}
}

// Drained is what came of a drain.
type Drained struct {
	Node  string `json:"node"`
	Moved uint32 `json:"moved"`
	MS    uint64 `json:"ms"`
	// Lost counts the sections that ended without an exact hand-back.
	Lost uint64 `json:"lost"`
}

// Undrained is the end of one.
type Undrained struct {
	Node     string `json:"node"`
	Draining bool   `json:"draining"`
}

// Rebalanced is what came of a rebalancing.
type Rebalanced struct {
	Moves  uint32 `json:"moves"`
	DryRun bool   `json:"dry_run"`
	// Moving sections were on the move already.
	Moving uint32 `json:"moving"`
	// Plan has one line a move, for people.
	Plan []string `json:"plan"`
}

// RebalancedOf is the answer for a leader's reply.
func RebalancedOf(rep *seqpb.RebalanceReply, dryRun bool) Rebalanced {
	return Rebalanced{rep.Moves, dryRun, rep.Moving, append([]string{}, rep.Plan...)}
}

// Event is something that has happened in the cluster.
type Event struct {
	Number uint64 `json:"number"`
	Time   string `json:"time"`
	Event  string `json:"event"`
	Set    string `json:"set"`
	About  string `json:"about"`
	// User and From are empty for what the cluster did by itself.
	User   string `json:"user,omitempty"`
	From   string `json:"from,omitempty"`
	Failed bool   `json:"failed"`
	Detail string `json:"detail,omitempty"`
}

// EventOf is the answer for an event of the log.
func EventOf(e *seqpb.Event) Event {
	at := time.UnixMilli(int64(e.TimeMs)).UTC().Format(time.RFC3339Nano)
	return Event{e.Number, at, e.Kind, e.Set, e.About, e.User, e.From, e.Failed, e.Detail}
}
