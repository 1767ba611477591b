package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// A Set's data may not know who owns which keys. A further Set takes its ranges from the directory.
//
// The first Set has lost the directory, so it asks the other Sets. A Set's ranges change only
// together with the map that commits the change, and not at all while the directory is down. The newest map
// that any Set has therefore includes every commit on which a surviving Set has acted.
//
// A later commit is known to no survivor, and counts as an abort. Its source still has the chunk. A surviving
// source serves it again if the target proves that it never did (see undecided.go). Otherwise the source closes
// (see reclaimSealed in package moves).

// versionJump is a step in the map's version that only a recovery explains.
const versionJump = 1 << 19

// Ownership is the assignment of keys with which a Set is recovered.
type Ownership struct {
	// Meta is the Set's own, with the current map and ranges, and with no migration in progress.
	Meta *state.Meta
	// Pending has the commits that each surviving Set has yet to apply. They must be delivered before the
	// recovery, which forgets them. They are also correct if no recovery follows.
	Pending map[string][]state.Command
	// Unserved has the sealed chunks that their targets have never served. They must be aborted after the recovery,
	// because other data of the first Set may still show their commits. If that has not happened when the
	// recovered Set starts, their sources close, which is safe.
	Unserved []Chunk
	// MaybeServed has the sealed chunks that their targets may have served. Their sources close when the recovered
	// Set starts.
	MaybeServed []Chunk
}

// Migrating reports whether the data shows a migration in progress. A Set also keeps the record of a
// migration's last chunk for some time after the end, so a record alone does not show that.
func Migrating(m *state.Meta) bool {
	for _, chunk := range m.Out {
		if chunk.Phase == state.OutFrozen || chunk.Phase == state.OutSealed {
			return true
		}
	}
	for _, chunk := range m.In {
		if chunk.Phase == state.InImporting {
			return true
		}
	}
	return m.Directory != nil && m.Directory.EndedThrough() < m.Directory.LastMove
}

// LastMigration returns the latest migration of which the data knows.
func LastMigration(m *state.Meta) sets.MoveID {
	last := m.MovesEnded
	if d := m.Directory; d != nil {
		last = max(last, d.LastMove)
	}
	for id := range m.In {
		last = max(last, id)
	}
	for id := range m.Out {
		last = max(last, id)
	}
	return last
}

var errStaleDirectory = errors.New("the first Set has an older Set map")

// SilentError reports that Sets which must say who owns the keys have no leader.
type SilentError struct{ sets []string }

func (e *SilentError) Error() string { return "no leader of Set " + brief.Names(e.sets) + " answers" }

// Reconcile compares a Set's data with the present state of the other Sets. It returns nil if they show no migration
// that the data has missed.
//
// No data can show that it has missed nothing, and a Set that does not answer may serve keys that the data claims. So a
// further Set needs the directory's answer, and the first Set needs that of every other Set. It does not wait for the lost
// Sets, which serve nothing until they are recovered too.
func Reconcile(own *state.Meta, survivors []*state.Meta, lost []string) (*Ownership, error) {
	if own.Directory == nil {
		return followDirectory(own, survivors)
	}
	current := newestMap(own, survivors)
	silent := slices.DeleteFunc(slices.Concat(current.Map.Sets, sealedTargets(survivors)), func(set string) bool {
		return set == own.Genesis.Set || survivorOf(survivors, set) != nil || slices.Contains(lost, set)
	})
	if slices.Sort(silent); len(silent) > 0 {
		return nil, &SilentError{slices.Compact(silent)}
	}
	missed := func(s *state.Meta) bool {
		newerMap := s.Published.Map.Version > own.Published.Map.Version
		laterMigration := newerMap && LastMigration(s) > LastMigration(own)
		return laterMigration || Migrating(s) || !assigns(own.Published, s.Genesis.Set, s.Ranges)
	}
	// A Set that took no part in a migration has no record of it, but has its map. The first Set is not
	// compared, because it also gains the spaces that are added.
	reassigned := func(set string) bool {
		return set != own.Genesis.Set && !assigns(own.Published, set, sets.Normal(current.Map.Owned(set)))
	}
	mapsDiffer := slices.ContainsFunc(slices.Concat(own.Published.Map.Sets, current.Map.Sets), reassigned)
	if !Migrating(own) && !mapsDiffer && !slices.ContainsFunc(survivors, missed) {
		return nil, nil
	}
	o := &Ownership{Meta: withMap(own, current), Pending: map[string][]state.Command{}}
	if len(o.Meta.Spaces()) < len(own.Spaces()) {
		return nil, errors.New("the other Sets do not know all its spaces: stop them, pass --exclude with the name of each, and recover them afterwards")
	}
	for _, s := range survivors {
		commits, ranges := pendingCommits(s, current)
		if !assigns(current, s.Genesis.Set, ranges) {
			return nil, fmt.Errorf("the keys of Set %s differ from the newest Set map: stop that Set, pass %s, and recover it afterwards",
				s.Genesis.Set, Flag(s.Genesis.Set))
		}
		o.Pending[s.Genesis.Set] = commits
		o.Meta.Directory.LastMove = max(o.Meta.Directory.LastMove, LastMigration(s))
	}
	o.Unserved, o.MaybeServed = undecidedChunks(survivors, current)
	return o, nil
}

// survivorOf returns the metadata of a Set, or nil if that Set has not answered.
func survivorOf(survivors []*state.Meta, set string) *state.Meta {
	return first(survivors, func(s *state.Meta) bool { return s.Genesis.Set == set })
}

// followDirectory is Reconcile for a further Set. The Set forgets its chunks, and a running migration continues: the
// directory repeats an undecided chunk, and the Set confirms a committed one (see confirmForgotten in package moves).
func followDirectory(own *state.Meta, survivors []*state.Meta) (*Ownership, error) {
	// A first Set that is closed may have a stale map, so it does not count.
	set, home := own.Genesis.Set, first(survivors, func(s *state.Meta) bool { return s.Directory != nil && s.Closed == "" })
	if home == nil {
		return nil, &SilentError{[]string{own.Published.Home}}
	}
	if own.Published.Map.Version > home.Published.Map.Version {
		return nil, errStaleDirectory
	}
	// Further chunks may have followed the one in a record.
	if len(own.In)+len(own.Out) == 0 && LastMigration(home) <= LastMigration(own) && assigns(home.Published, set, own.Ranges) {
		return nil, nil
	}
	for space := range ownedBy(own) {
		if _, known := terms.SpaceNamed(home.Spaces(), space); !known {
			return nil, fmt.Errorf("the first Set has lost space %s: add it with seqctl space add", space)
		}
	}
	m := own.Clone()
	m.Published, m.Genesis.Spaces, m.Version = home.Published, home.Genesis.Spaces, max(m.Version, home.Version)
	m.Ranges, m.MovesEnded = sets.Normal(home.Published.Map.Owned(set)), home.Directory.EndedThrough()
	clear(m.In)
	clear(m.Out)
	return &Ownership{Meta: &m}, nil
}

// sealedTargets returns the Sets that may already serve a sealed chunk. They can be newer than any survivor's map.
func sealedTargets(survivors []*state.Meta) (names []string) {
	for _, s := range survivors {
		for _, out := range s.Out {
			if out.Phase == state.OutSealed {
				names = append(names, out.To)
			}
		}
	}
	return names
}

func assigns(p sets.Published, set string, ranges []sets.Range) bool {
	return slices.Equal(sets.Normal(p.Map.Owned(set)), ranges)
}

// newestMap passes over the map of an earlier recovery that no other Set has accepted. Its version is the
// highest, but its ranges may be stale.
func newestMap(own *state.Meta, survivors []*state.Meta) sets.Published {
	if len(survivors) == 0 {
		return own.Published
	}
	theirs := slices.MaxFunc(survivors, func(a, b *state.Meta) int {
		return cmp.Compare(a.Published.Map.Version, b.Published.Map.Version)
	}).Published
	version := own.Published.Map.Version
	if theirs.Map.Version == 0 || version > theirs.Map.Version && version-theirs.Map.Version < versionJump {
		return own.Published
	}
	return theirs
}

// pendingCommits returns the commits in p that a Set has not applied, and its ranges once it has.
func pendingCommits(s *state.Meta, p sets.Published) (commits []state.Command, ranges []sets.Range) {
	ranges = s.Ranges
	for _, in := range s.In {
		if in.Phase == state.InImporting && sets.CoverAll(p.Map.Owned(s.Genesis.Set), in.Range) {
			commits = append(commits, state.Activate{Move: in.Move, Part: in.Part, Published: p})
			ranges = sets.With(ranges, in.Range)
		}
	}
	for _, out := range s.Out {
		if out.Phase == state.OutSealed && sets.CoverAll(p.Map.Owned(out.To), out.Range) {
			commits = append(commits, state.Drop{Move: out.Move, Part: out.Part, Published: p})
			ranges = sets.Without(ranges, out.Range)
		}
	}
	return commits, ranges
}

// withMap forgets the unfinished migrations. If they stayed listed, the directory would report their later
// chunks as undecided forever.
func withMap(own *state.Meta, p sets.Published) *state.Meta {
	m := own.Clone()
	p.Map.Version = max(p.Map.Version, own.Published.Map.Version)
	m.Published, m.Directory.Published = p, p
	m.Ranges = sets.Normal(p.Map.Owned(m.Genesis.Set))
	m.Directory.Moves = slices.DeleteFunc(m.Directory.Moves, func(move sets.Move) bool { return !move.Over() })
	clear(m.In)
	clear(m.Out)
	return &m
}
