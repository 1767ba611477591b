package sets

import (
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Directory holds the Set map and the migrations between Sets. The cluster's first Set stores it.
// Change it only through its methods, which are atomic and idempotent. They never modify a slice in
// place, so a shallow copy (Clone) is a snapshot.
type Directory struct {
	Published
	// Moves lists all running migrations and the most recently ended ones (at most EndedMax),
	// sorted by ID.
	Moves []Move
	// LastMove is the ID of the most recently started migration.
	LastMove MoveID
}

// NewDirectory returns the directory of a new cluster that has one Set, with the given name.
func NewDirectory(home string, spaces []terms.Space) *Directory {
	return &Directory{Published: Published{Map: Single(home, spaces), Home: home, Sets: []SetInfo{{Name: home}}}}
}

// Clone returns a copy that later changes do not affect.
func (d *Directory) Clone() *Directory {
	c := *d
	c.Moves = slices.Clone(d.Moves)
	return &c
}

// CreateSet adds a running Set to the map. The new Set owns no ranges.
func (d *Directory) CreateSet(name string, stores []string) error {
	if err := checkName(name); err != nil {
		return err
	}
	if err := checkStores(name, stores, false); err != nil {
		return err
	}
	if old, ok := d.Info(name); ok {
		if slices.Equal(old.Stores, stores) {
			return nil
		}
		return refuse("there is a set %q already, with other stores: choose another name, or update it", name)
	}
	if len(d.Sets) >= SetsMax {
		return refuse("there are %d sets already, the most there may be: retire one first", SetsMax)
	}
	next := d.Published
	next.Sets = append(slices.Clone(d.Sets), SetInfo{Name: name, Stores: slices.Clone(stores)})
	return d.publish(next)
}

// UpdateSet replaces the StoreSvr addresses and the recovery of a Set. It refuses the stores that have missed the
// recorded recovery.
func (d *Directory) UpdateSet(name string, stores []string, recovery string) error {
	if err := checkStores(name, stores, name == d.Home); err != nil {
		return err
	}
	old, ok := d.Info(name)
	if !ok {
		return refuseUnknownSet(name)
	}
	if recovery < old.Recovery {
		return refuse("set %q was recovered on other stores", name)
	}
	if slices.Equal(old.Stores, stores) && recovery == old.Recovery {
		return nil
	}
	next := d.Published
	next.Sets = append(d.without(name), SetInfo{Name: name, Stores: slices.Clone(stores), Recovery: recovery})
	return d.publish(next)
}

// RetireSet removes a Set from the map. The Set must own no ranges.
func (d *Directory) RetireSet(name string) error {
	if _, ok := d.Info(name); !ok {
		return refuseUnknownSet(name)
	}
	if name == d.Home {
		return refuse("set %q cannot be retired: it has the directory", name)
	}
	if owned := d.Map.Owned(name); len(owned) > 0 {
		return refuse("set %q cannot be retired: it owns %s: move everything away first", name, owned[0])
	}
	for _, m := range d.Running() {
		if m.From == name || m.To == name {
			return refuse("set %q cannot be retired: a move from or to it is under way: wait for it, or abort it", name)
		}
	}
	next := d.Published
	next.Sets = d.without(name)
	return d.publish(next)
}

func (d *Directory) without(name string) []SetInfo {
	return slices.DeleteFunc(slices.Clone(d.Sets), func(s SetInfo) bool { return s.Name == name })
}

// publish validates the given Set map and Set list, and makes them the directory's next version.
func (d *Directory) publish(next Published) error {
	slices.SortFunc(next.Sets, func(a, b SetInfo) int { return strings.Compare(a.Name, b.Name) })
	next.Map.Sets = nil
	for _, s := range next.Sets {
		next.Map.Sets = append(next.Map.Sets, s.Name)
	}
	next.Map.Version = d.Map.Version + 1
	if err := next.Validate(); err != nil {
		return err
	}
	d.Published = next
	return nil
}

// StartMove starts a migration of the given ranges. If ranges is empty, it migrates everything that
// the source Set owns.
func (d *Directory) StartMove(from, to string, ranges []Range, spaces []terms.Space, nowMS int64) (MoveID, error) {
	ranges, err := d.PlanMove(from, to, ranges, spaces)
	if err != nil {
		return 0, err
	}
	d.LastMove++
	d.Moves = append(slices.Clone(d.Moves), Move{
		ID: d.LastMove, From: from, To: to, Ranges: ranges, State: MoveRunning,
		Next: ranges[0].Lo, StartedMS: nowMS,
	})
	return d.LastMove, nil
}

// PlanMove returns the ranges that StartMove would migrate, or the error that StartMove would
// return. It changes nothing.
func (d *Directory) PlanMove(from, to string, ranges []Range, spaces []terms.Space) ([]Range, error) {
	if from == to {
		return nil, refuseSameSet(from)
	}
	for _, name := range []string{from, to} {
		if _, ok := d.Info(name); !ok {
			return nil, refuseUnknownSet(name)
		}
	}
	if len(ranges) == 0 {
		if ranges = Live(d.Map.Owned(from), spaces); len(ranges) == 0 {
			return nil, refuse("set %q owns nothing: there is nothing to move", from)
		}
	}
	for i, r := range ranges {
		if err := d.checkRange(from, r, spaces); err != nil {
			return nil, err
		}
		if at := slices.IndexFunc(ranges[:i], r.Overlaps); at >= 0 {
			return nil, refuse("ranges %s and %s overlap: name every position once", ranges[at], r)
		}
	}
	ranges = Normal(ranges)
	if len(ranges) > MoveRangesMax {
		return nil, refuse("the move has too many ranges: move fewer at once")
	}
	return ranges, d.checkMoveLimits()
}

// checkRange verifies that r lies within its space, belongs to the source Set, and overlaps no
// running migration.
func (d *Directory) checkRange(from string, r Range, spaces []terms.Space) error {
	if r.Lo > r.Last {
		return refuseEmpty(r)
	}
	i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.ID == r.Space })
	if i < 0 {
		return refuseOutside(r, terms.Space{})
	}
	if spaces[i].Dropped {
		return refuse("space %q was dropped, so it has no keys to move", spaces[i].Name)
	}
	if !Whole(spaces[i]).Covers(r) {
		return refuseOutside(r, spaces[i])
	}
	for _, m := range d.Running() {
		if at := slices.IndexFunc(m.Ranges, r.Overlaps); at >= 0 {
			return refuse("range %s overlaps %s of move %d, which is under way: wait for it, or abort it", r, m.Ranges[at], m.ID)
		}
	}
	for _, e := range d.Map.Entries {
		if e.Overlaps(r) && e.Set != from {
			return refuseNotOwned(r, from, e)
		}
	}
	return nil
}

func (d *Directory) checkMoveLimits() error {
	switch {
	case len(d.Running()) >= RunningMax:
		return refuse("too many moves: the limit of concurrent moves is reached: wait for one, or abort one")
	case d.LastMove-d.EndedThrough() >= SpanMax:
		return refuse("too many moves: the oldest running move is too far behind the newest: wait for it, or abort it")
	}
	return nil
}

// EndedThrough returns the highest ID such that all migrations up to and including it have ended.
func (d *Directory) EndedThrough() MoveID {
	if running := d.Running(); len(running) > 0 {
		return running[0].ID - 1
	}
	return d.LastMove
}

// Running returns the migrations that have not ended, sorted by ID.
func (d *Directory) Running() (running []Move) {
	for i := range d.Moves {
		if !d.Moves[i].Over() {
			running = append(running, d.Moves[i])
		}
	}
	return running
}

// Move returns the migration with the given ID. It returns false if the ID is unknown or the
// migration has been dropped from Moves.
func (d *Directory) Move(id MoveID) (Move, bool) {
	i := d.index(id)
	if i < 0 {
		return Move{}, false
	}
	return d.Moves[i], true
}

func (d *Directory) index(id MoveID) int {
	return slices.IndexFunc(d.Moves, func(m Move) bool { return m.ID == id })
}

// put stores an updated migration, and trims the history to the last EndedMax ended migrations.
func (d *Directory) put(m Move) {
	d.Moves = slices.Clone(d.Moves)
	d.Moves[d.index(m.ID)] = m
	over := len(d.Moves) - len(d.Running())
	d.Moves = slices.DeleteFunc(d.Moves, func(m Move) bool {
		if over <= EndedMax || !m.Over() {
			return false
		}
		over--
		return true
	})
}
