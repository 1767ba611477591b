package recovery

import (
	"context"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Share is what one copy contributes to a merge.
type Share struct {
	// Leads is true if the copy proves that a counter got further than the preceding copies know, and
	// no other copy is ahead of it for that counter. Those copies then do not continue its history.
	Leads bool
	// Excess is the most by which one of its reserved ranges exceeds that of the leading copy.
	Excess terms.Seq
	// Uncovered is true if it has issued a number, or was advanced to one, that the first copy could still issue.
	Uncovered bool
	// ReservedAbove has the spaces in which it has reserved a number that the first copy could still issue.
	ReservedAbove []terms.SpaceID
}

// Merged is the result of a merge.
type Merged struct {
	Meta *state.Meta
	Keys uint64
	// Shares has an element for each copy.
	Shares []Share
}

// Merge writes a snapshot that has each key's maximum over all copies, and the given settings.
// Keys outside their ranges belong to other Sets, and are left out. It needs constant
// memory.
//
// A key's gaps are those of the copy that has issued the most. The numbers from there to the maximum
// are stored as a reserved range, so that the restore margin, which must follow, declares them as a gap.
// The spaces of the tables are taken from those too.
func Merge(ctx context.Context, w io.Writer, settings *state.Meta, all []*Copy, tables ...*Table) (*Merged, error) {
	m := &merger{Shares: make([]Share, len(all)), fence: settings.CutoverFence()}
	m.mergeMeta(settings, all)
	for i, c := range all {
		m.cursors = append(m.cursors, newCursor(ctx, c, &m.Shares[i], m.Meta.Spaces()))
		defer m.cursors[i].stop()
		if err := m.cursors[i].advance(); err != nil {
			return nil, err
		}
	}
	for i, t := range tables {
		m.tables = append(m.tables, newTableCursor(t, all, m.Meta.Owns))
		defer m.tables[i].stop()
		if err := m.tables[i].advance(); err != nil {
			return nil, err
		}
	}
	sum, err := snapshots.Write(w, m)
	m.Keys = sum.Records
	return &m.Merged, err
}

// merger is the snapshots.Source of a merge.
type merger struct {
	Merged
	applied uint64
	fence   terms.Key
	cursors []*cursor
	tables  []*tableCursor
}

func (m *merger) Head() (uint64, *state.Meta) { return m.applied, m.Meta }

func (m *merger) mergeMeta(settings *state.Meta, all []*Copy) {
	meta := settings.Clone()
	m.Meta = &meta
	meta.Recovery.Inherited = nil // All spaces get the highest start of any copy.
	highest := 0
	for i, c := range all {
		if c.Untouched > all[highest].Untouched {
			highest = i
		}
		meta.Untouched = max(meta.Untouched, c.withMissed(c.Untouched))
		meta.Margins = max(meta.Margins, c.withMissed(c.Meta.Margins))
		meta.Recovery.Restores = slices.Concat(meta.Recovery.Restores, c.Meta.Recovery.Restores)
		if c.Set == all[0].Set && (c.ID() == all[0].ID() || c.Progress().Related(all[0].Progress())) {
			m.raiseVersionsTo(c)
		}
	}
	m.Shares[highest].Leads = true
	slices.Sort(meta.Recovery.Restores)
	meta.Recovery.Restores = slices.Compact(meta.Recovery.Restores)
}

// raiseVersionsTo raises the version numbers to those of a copy. Nodes and clients may have cached
// them, and would ignore lower ones.
func (m *merger) raiseVersionsTo(c *Copy) {
	meta := m.Meta
	m.applied = max(m.applied, c.Applied)
	meta.RouteVersion = max(meta.RouteVersion, c.Meta.RouteVersion)
	meta.NextSession = max(meta.NextSession, c.Meta.NextSession)
	for i := range min(len(meta.Sections), len(c.Meta.Sections)) {
		meta.Sections[i].Epoch = max(meta.Sections[i].Epoch, c.Meta.Sections[i].Epoch)
	}
	if meta.Directory != nil {
		meta.Directory.Map.Version = max(meta.Directory.Map.Version, c.Meta.Published.Map.Version)
		meta.Published = meta.Directory.Published
		meta.Users.Version = max(meta.Users.Version, c.Meta.Users.Version)
	}
}

func (c *Copy) withMissed(n terms.Seq) terms.Seq {
	return min(n+min(c.Missed, terms.MaxSeq), terms.MaxSeq)
}

func (m *merger) Each(emit func(terms.Key, state.Record, []state.Gap) error) error {
	for {
		key, ok := m.lowestKey()
		if !ok {
			return nil
		}
		n, ok, err := m.final(key)
		if err != nil {
			return err
		}
		if ok {
			if err := emit(key, m.record(n), n.gaps); err != nil {
				return err
			}
		}
		for _, c := range m.cursors {
			if !c.has(key) {
				continue
			}
			if err := c.advance(); err != nil {
				return err
			}
		}
	}
}

func (c *cursor) has(key terms.Key) bool { return !c.done && c.at.key == key }

func (m *merger) lowestKey() (key terms.Key, ok bool) {
	for _, c := range m.cursors {
		if !c.done && (!ok || c.at.key.Compare(key) < 0) {
			key, ok = c.at.key, true
		}
	}
	for _, t := range m.tables {
		if !t.done && (!ok || t.key.Compare(key) < 0) {
			key, ok = t.key, true
		}
	}
	return key, ok
}

// final returns the counter that the merge has for a key, if any. It moves a table past that key.
func (m *merger) final(key terms.Key) (n counter, ok bool, err error) {
	n, ok = m.maximum(key)
	for _, t := range m.tables {
		if t.Space.ID != key.Space {
			continue
		}
		if !ok {
			n = counter{key: key, most: m.Meta.Untouched}
		}
		return t.apply(n, ok, m.cursors)
	}
	return n, ok, nil
}

// maximum merges the counters of the key at which some cursors stand.
func (m *merger) maximum(key terms.Key) (n counter, ok bool) {
	if !m.Meta.Owns(key) {
		return n, false
	}
	cursors := m.cursors
	var leader *cursor
	for _, c := range cursors {
		if c.has(key) && (leader == nil || c.at.issued > leader.at.issued) {
			leader = c
		}
	}
	if leader == nil {
		return n, false
	}
	n, leader.Leads = leader.at, true
	if key == m.fence { // a status, to which no margin applies
		return n, true
	}
	covered := cursors[0].Meta.UntouchedIn(key.Space)
	if cursors[0].has(key) {
		covered = cursors[0].at.most
	}
	for _, c := range cursors {
		switch {
		case c.has(key):
			c.Uncovered = c.Uncovered || c.at.lastClaimed() > covered
			if c.at.reserved && c.at.most > covered && !slices.Contains(c.ReservedAbove, key.Space) {
				c.ReservedAbove = append(c.ReservedAbove, key.Space)
			}
			n.most = max(n.most, c.mostAfterMissed())
			c.Excess = max(c.Excess, c.at.most-min(c.at.most, leader.at.most))
		case c.Untouched+c.Missed > n.most && c.owns(key):
			// In this copy's history, the key may have been used after the backup.
			n.most = max(n.most, c.withMissed(c.Meta.UntouchedUnlessExempt(c.ownID[key.Space])))
		}
	}
	return n, true
}

func (m *merger) record(n counter) state.Record {
	rec := state.Record{Floor: n.issued, Bound: n.most, Margins: m.Meta.Margins}
	rec.GapAtFloor = len(n.gaps) > 0 && n.gaps[len(n.gaps)-1].To == n.issued
	if rec.Bound > rec.Floor {
		rec.Epoch = 1 // a reserved range needs an epoch, and a recovery ends this one
	}
	return rec
}
