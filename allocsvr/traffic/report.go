package traffic

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// DefaultRows is the length of a Report's lists unless the operator chooses another.
const DefaultRows = 10

// Report lists the cluster's busiest keys, spaces and users, each with the busiest first, and its slow requests.
type Report struct {
	Keys   []Row `json:"keys"`
	Spaces []Row `json:"spaces"`
	Users  []Row `json:"users"`
	// Slow lists the latest slow requests and pauses, the newest first.
	Slow []Slow `json:"slow"`
	// SlowOmitted counts those that the nodes have dropped for slower ones since they started.
	SlowOmitted uint64 `json:"slow_omitted"`
	// NoSlowLog names the AllocSvrs that answered, but keep no slow log.
	NoSlowLog []string `json:"no_slow_log"`
	// Lost names the AllocSvrs that are down and have lost their lease. They have no current load, but
	// Slow lacks their entries.
	Lost []string `json:"lost"`
	// Missing lists the AllocSvrs whose requests are not included.
	Missing []Missing `json:"missing"`
}

// Row is a key, a space or a user.
type Row struct {
	Space string `json:"space,omitempty"`
	Key   string `json:"key,omitempty"`
	User  string `json:"user,omitempty"`
	// Users lists who uses a key or a space, the busiest first.
	Users []string `json:"users,omitempty"`
	// PerSecond counts each key of a request, and includes the refused ones.
	PerSecond        float64 `json:"per_second"`
	RefusedPerSecond float64 `json:"refused_per_second"`
}

// Missing is an AllocSvr that did not report, or a whole Set.
type Missing struct {
	Node  string `json:"node"`
	Cause string `json:"cause"`
}

// Gather asks the AllocSvrs, and returns lists of up to the given number of rows.
func Gather(ctx context.Context, nodes Nodes, ask func(ctx context.Context, addr string) (*seqpb.TopReply, error), rows int) *Report {
	var entries []*seqpb.TopEntry
	missing, logs := []Missing{}, map[string]*seqpb.SlowLog{}
	for _, set := range nodes.UnknownSets {
		missing = append(missing, Missing{"Set " + set, "none of its AllocSvrs is known"})
	}
	var mu sync.Mutex
	var asked sync.WaitGroup
	for addr, name := range nodes.Names {
		asked.Go(func() {
			rep, err := ask(ctx, addr)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				missing = append(missing, Missing{name, err.Error()})
			case rep.Refusal != nil:
				missing = append(missing, Missing{name, rep.Refusal.Message})
			default:
				entries = append(entries, rep.Entries...)
				logs[name] = rep.Slow
			}
		})
	}
	asked.Wait()
	slices.SortFunc(missing, func(a, b Missing) int { return cmp.Compare(a.Node, b.Node) })
	report := &Report{
		Keys:    rank(entries, rows, func(e *seqpb.TopEntry) (subject, bool) { return subject{space: e.Space, key: e.Key}, e.Key != "" }),
		Spaces:  rank(entries, rows, func(e *seqpb.TopEntry) (subject, bool) { return subject{space: e.Space}, e.Space != "" }),
		Users:   rank(entries, rows, func(e *seqpb.TopEntry) (subject, bool) { return subject{user: e.User}, true }),
		Missing: missing,
		Lost:    append([]string{}, nodes.Lost...),
	}
	report.addSlow(logs, rows)
	return report
}

// rank adds up the entries by the subject that group returns, and returns the busiest subjects.
func rank(entries []*seqpb.TopEntry, limit int, group func(*seqpb.TopEntry) (subject, bool)) []Row {
	groups := map[subject][]*seqpb.TopEntry{}
	for _, e := range entries {
		if of, ok := group(e); ok {
			groups[of] = append(groups[of], e)
		}
	}
	rows := []Row{}
	for of, members := range groups {
		rows = append(rows, sum(of, members))
	}
	slices.SortFunc(rows, func(a, b Row) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), cmp.Compare(a.Space, b.Space), cmp.Compare(a.Key, b.Key), cmp.Compare(a.User, b.User))
	})
	return rows[:min(len(rows), limit)]
}

func sum(of subject, entries []*seqpb.TopEntry) Row {
	row := Row{Space: of.space, Key: of.key, User: of.user}
	users := map[string]float64{}
	for _, e := range entries {
		row.PerSecond += e.PerSecond
		row.RefusedPerSecond += e.RefusedPerSecond
		users[e.User] += e.PerSecond
	}
	if of.space != "" {
		row.Users = slices.SortedFunc(maps.Keys(users), func(a, b string) int {
			return cmp.Or(cmp.Compare(users[b], users[a]), cmp.Compare(a, b))
		})
	}
	return row
}
