package sets

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// textBytesMax is the maximum length of a space's name in a stored or received list of spaces.
const textBytesMax = 1 << 10

// CheckSpaces validates the number, names, kinds and IDs of a cluster's spaces.
func CheckSpaces(spaces []terms.Space) error {
	if len(spaces) == 0 || len(spaces) > terms.SpacesMax {
		return refuse("set map: %d spaces: there must be 1 to %d", len(spaces), terms.SpacesMax)
	}
	names, ids := make(map[string]bool, len(spaces)), make(map[terms.SpaceID]bool, len(spaces))
	for _, s := range spaces {
		if s.Name == "" || len(s.Name) > textBytesMax || s.Kind != terms.KindUID && s.Kind != terms.KindName {
			return refuse("set map: space %q has a bad name or kind", s.Name)
		}
		if names[s.Name] || ids[s.ID] {
			return refuse("set map: space %q (%d) shares its name or id with another", s.Name, s.ID)
		}
		names[s.Name], ids[s.ID] = true, true
	}
	return nil
}

// AddSpace adds a space to the cluster, given the list of existing spaces. The new space's keys
// initially belong to the Set that hosts the directory. The ID in s is ignored. A restore
// adds a space that is already dropped, so that it never serves.
func (d *Directory) AddSpace(s terms.Space, has []terms.Space) error {
	if err := checkNameOf("space", s.Name); err != nil {
		return err
	}
	s.ID = 0
	if old, exists := terms.SpaceNamed(has, s.Name); exists {
		switch s.ID = old.ID; {
		case old.Dropped && s.Dropped:
		case old.Dropped:
			return refuse("space %q was dropped, and its name cannot be used again: choose another name", s.Name)
		case s.Dropped:
			return refuse("there is a space %q already: drop it with seqctl space drop %[1]s", s.Name)
		case s.Layout() != old.Declared():
			return refuse("there is a space %q already, %s: choose another name", s.Name, old)
		case s.Exact && !old.Exact:
			return refuse("there is a space %q already, which is not exact: switch it with seqctl space set %[1]s --exact", s.Name)
		}
		return nil
	}
	for _, old := range has {
		s.ID = max(s.ID, old.ID+1)
	}
	s.Exact = s.Exact || s.Dropped // The AllocSvrs rely on it that a dropped space is exact.
	next := d.Published
	next.Spaces = append(slices.Clone(has), s)
	if err := CheckSpaces(next.Spaces); err != nil {
		return err
	}
	next.Map.Entries = append(slices.Clone(d.Map.Entries), Entry{Range: Whole(s), Set: d.Home})
	next.Map.sort()
	return d.publish(next)
}

// findLive returns the index of the named space. It refuses a dropped space, whose settings are final.
func findLive(name string, has []terms.Space) (int, error) {
	i := slices.IndexFunc(has, func(s terms.Space) bool { return s.Name == name })
	switch {
	case i < 0:
		return 0, refuse("there is no space %q", name)
	case has[i].Dropped:
		return 0, refuse("space %q was dropped, so it cannot be changed", name)
	}
	return i, nil
}

// SetExact turns exact mode on or off for the named space. It does nothing if the mode is
// unchanged.
func (d *Directory) SetExact(name string, exact bool, nowMS int64, has []terms.Space) error {
	i, err := findLive(name, has)
	if err != nil {
		return err
	}
	if has[i].Exact == exact {
		return nil
	}
	next := d.Published
	next.Spaces = slices.Clone(has)
	next.Spaces[i].Exact, next.Spaces[i].SwitchedMS = exact, max(nowMS, has[i].SwitchedMS+1)
	return d.publish(next)
}

// ConfigureSpace lets change set the named space's MaxJump, Workers or Dropped. It does nothing if they
// stay the same.
func (d *Directory) ConfigureSpace(name string, has []terms.Space, change func(*terms.Space)) error {
	i, err := findLive(name, has)
	if err != nil {
		return err
	}
	s := has[i]
	change(&s)
	switch {
	case s == has[i]:
		return nil
	case s.MaxJump > terms.MaxSeq:
		return refuse("a max_jump of %d is above the largest number", s.MaxJump)
	case !s.Workers.Valid():
		return refuse("the workers %s are not whole blocks within 0-1023", s.Workers)
	case s.Workers != terms.Workers{} && s.Kind != terms.KindName:
		return refuse("space %q has uids, and ID generators count in a space of names", name)
	}
	s.Revision++
	next := d.Published
	next.Spaces = slices.Clone(has)
	next.Spaces[i] = s
	return d.publish(next)
}
