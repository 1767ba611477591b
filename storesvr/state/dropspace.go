package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// A space is dropped by one log entry of the first Set, which sets terms.Space.Dropped for good. The
// entry is accepted only if the space is exact and lies wholly in that Set. The Set's log then orders all
// of the space's allocations, and no arena or parcel holds a reservation for it. No number is therefore
// issued after the entry, whenever the other nodes hear of it.
//
// From then on Meta.Owns is false for the space's keys, and the leader sweeps their records. A state in
// which the flag is set may lack any of those records, so it says nothing about the numbers that the space
// has issued. Package storesvr/recovery has the consequences for restores.

// DropSpace drops a space, unless it is dropped already. Only the directory Set accepts the command.
type DropSpace struct{ Space string }

func (c DropSpace) apply(s *State, index uint64, rep *Reply) Refusal {
	return changeDirectory(s, index, rep, func(d *sets.Directory) error {
		space, err := c.Check(&s.Meta)
		if err != nil || space.Dropped {
			return err
		}
		if err := s.checkIssuesAlone(space); err != nil && !s.Bugs.DropAnySpace {
			return err
		}
		return d.ConfigureSpace(c.Space, s.Spaces(), func(sp *terms.Space) { sp.Dropped = true })
	})
}

// Check returns the space, or the reason why it must stay. It leaves out the obstacles that a switch and a
// migration remove, so that seqctl can ask before it starts those.
func (c DropSpace) Check(m *Meta) (terms.Space, error) {
	space, exists := terms.SpaceNamed(m.Spaces(), c.Space)
	switch {
	case !exists:
		return space, fmt.Errorf("there is no space %.80q", c.Space)
	case space.Dropped:
		return space, nil
	case space.Name == terms.DefaultSpace:
		return space, fmt.Errorf("space %q cannot be dropped, because it is the default space", space.Name)
	case space.Name == terms.GeneratorSpace:
		return space, fmt.Errorf("space %q cannot be dropped, because the ID generators count in it", space.Name)
	case m.Closed != "":
		// A restore repeats a drop that this Set has lost. The settings below are then out of date.
		return space, nil
	case space.Workers != terms.Workers{}:
		return space, fmt.Errorf("space %q cannot be dropped, because it has Snowflake workers: if no ID generator "+
			"counts in it any more, run seqctl space set %[1]s --snowflake-workers 0-1023", space.Name)
	case m.Users.Cutover != nil && m.Users.Cutover.Names == space.Name:
		return space, fmt.Errorf("space %q is part of a cutover from Redis: end the cutover first", space.Name)
	}
	for _, user := range m.Users.List {
		if slices.Contains(strings.Split(user.Space, ","), space.Name) {
			return space, fmt.Errorf("user %q is restricted to space %q: remove the user, or change it with "+
				"seqctl user update", user.Name, space.Name)
		}
	}
	return space, nil
}

// checkIssuesAlone returns an error if an AllocSvr or another Set could issue numbers of the space.
func (m *Meta) checkIssuesAlone(space terms.Space) error {
	whole := sets.Whole(space)
	for _, move := range m.Directory.Running() {
		if sets.OverlapAny(move.Ranges, whole) {
			return fmt.Errorf("move %d is migrating keys of space %q: wait for it, or abort it", move.ID, space.Name)
		}
	}
	switch {
	case !sets.CoverAll(m.Ranges, whole):
		return fmt.Errorf("other Sets have keys of space %q: move them to set %s first", space.Name, m.Genesis.Set)
	case !space.Exact || m.Switching(space):
		return fmt.Errorf("AllocSvrs may have reserved numbers of space %q: make it exact first", space.Name)
	}
	return nil
}
