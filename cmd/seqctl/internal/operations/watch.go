package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/router"
)

func WatchCommand(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:   "watch",
		Short: "Print routing changes as they happen, one per line, until interrupted",
		Long: `Print routing changes, one per line, until interrupted: first the distribution of each
Set's sections, then changes of owner and nodes that join or leave. Simultaneous
changes are reported together.`,
		Example: `  seqctl watch
  seqctl watch --output json
  seqctl watch --timeout 60s   # for a minute`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return a.Watching(c.Context(), nil, func(ctx context.Context, cl *client.Client, _ []client.Key) error {
				return watchRoutes(ctx, a, cl)
			})
		},
	}
}

func watchRoutes(ctx context.Context, a *app.App, cl *client.Client) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var last *client.Table
	err := cl.Watch(ctx, func(t *client.Table) {
		now := time.Now()
		for _, e := range changes(last, t) {
			e.Time = now.UTC().Format(time.RFC3339Nano)
			a.Result(e, "%s  %s\n", now.Format("15:04:05.000"), e.text())
		}
		last = t
		if a.Out.Err != nil {
			cancel()
		}
	})
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return app.Failed(err)
}

// Event types, as reported in the Event.Event field.
const (
	EventTable  = "table" // a summary of a Set's routing table
	eventMap    = "map"   // the assignment of key ranges to Sets changed
	eventJoined = "joined"
	eventLeft   = "left"
	EventMoved  = "moved" // sections were assigned to a new owner, or again to the same one
)

// Event is one line of the output of seqctl watch.
type Event struct {
	Time  string `json:"time"`
	Event string `json:"event"`
	Set   string `json:"set,omitempty"`
	// Version is the routing table's version. If key ranges moved between Sets (a "map" event), it
	// is the version of that assignment instead.
	Version uint64 `json:"version"`
	// Owners maps each node to the number of sections that it owns. Unowned counts the sections
	// without an owner.
	Owners  map[string]int `json:"owners,omitempty"`
	Unowned *int           `json:"unowned,omitempty"`
	// Node is the node that joined or left.
	Node string `json:"node,omitempty"`
	Addr string `json:"addr,omitempty"`
	// From and To name the nodes that owned the moved sections before and after the move, or are
	// empty if no node did.
	From     string   `json:"from,omitempty"`
	To       string   `json:"to,omitempty"`
	Sections []uint32 `json:"sections,omitempty"`
}

// changes returns the differences between two routing tables as events. If there is no old table,
// it returns one summary event per Set.
func changes(old, now *client.Table) []Event {
	var events []Event
	if old != nil && old.Map.Version != now.Map.Version {
		events = append(events, Event{Event: eventMap, Version: now.Map.Version})
	}
	for _, s := range now.Sets {
		var before *router.SetRoutes
		if old != nil {
			before = old.Set(s.Name)
		}
		if before == nil || len(before.Sections) != len(s.Sections) {
			events = append(events, whole(s))
			continue
		}
		events = append(events, setChanges(before, s)...)
	}
	return events
}

func whole(s *router.SetRoutes) Event {
	e := Event{Event: EventTable, Set: s.Name, Version: s.Version, Owners: map[string]int{}, Unowned: new(int)}
	for _, sec := range s.Sections {
		if n := s.Node(sec.Owner); n != nil {
			e.Owners[n.ID]++
		} else {
			*e.Unowned++
		}
	}
	return e
}

func setChanges(old, now *router.SetRoutes) []Event {
	var events []Event
	add := func(e Event) {
		e.Set, e.Version = now.Name, now.Version
		events = append(events, e)
	}
	for i := range now.Nodes {
		if n := &now.Nodes[i]; old.Node(n.Session) == nil {
			add(Event{Event: eventJoined, Node: n.ID, Addr: n.Addr})
		}
	}
	type way struct{ from, to string }
	moved := map[way][]uint32{}
	for i := range now.Sections {
		if was, is := old.Sections[i], now.Sections[i]; was.Owner != is.Owner || was.Epoch != is.Epoch {
			w := way{nodeName(old, was.Owner), nodeName(now, is.Owner)}
			moved[w] = append(moved[w], uint32(i))
		}
	}
	ways := slices.SortedFunc(maps.Keys(moved), func(a, b way) int {
		return cmp.Or(cmp.Compare(a.from, b.from), cmp.Compare(a.to, b.to))
	})
	for _, w := range ways {
		add(Event{Event: EventMoved, From: w.from, To: w.to, Sections: moved[w]})
	}
	for i := range old.Nodes {
		if n := &old.Nodes[i]; now.Node(n.Session) == nil {
			add(Event{Event: eventLeft, Node: n.ID, Addr: n.Addr})
		}
	}
	return events
}

func nodeName(s *router.SetRoutes, session terms.SessionID) string {
	if n := s.Node(session); n != nil {
		return n.ID
	}
	return ""
}

func (e *Event) text() string {
	switch e.Event {
	case EventTable:
		if e.Version == 0 {
			return fmt.Sprintf("set %s  waiting for its routes", e.Set)
		}
		return fmt.Sprintf("set %s  routes %d  %s", e.Set, e.Version, e.spread())
	case EventMoved:
		return fmt.Sprintf("set %s  routes %d  %d sections  %s → %s  %s", e.Set, e.Version, len(e.Sections),
			cmp.Or(e.From, "unowned"), cmp.Or(e.To, "unowned"), sectionText(e.Sections))
	case eventMap:
		return fmt.Sprintf("set map %d", e.Version)
	}
	return strings.TrimRight(fmt.Sprintf("set %s  routes %d  %s %s  %s", e.Set, e.Version, e.Node, e.Event, e.Addr), " ")
}

func (e *Event) spread() string {
	var parts []string
	for _, n := range slices.Sorted(maps.Keys(e.Owners)) {
		parts = append(parts, fmt.Sprintf("%s %d", n, e.Owners[n]))
	}
	if *e.Unowned > 0 {
		parts = append(parts, fmt.Sprintf("unowned %d", *e.Unowned))
	}
	return strings.Join(parts, ", ")
}

const sectionsShown = 8

func sectionText(sections []uint32) string {
	text := strings.Trim(fmt.Sprint(sections[:min(len(sections), sectionsShown)]), "[]")
	if len(sections) > sectionsShown {
		text += " …"
	}
	return "(" + text + ")"
}
