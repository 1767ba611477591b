package sets

import (
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Limits on the contents of a directory.
const (
	// SetsMax is the maximum number of Sets in a cluster.
	SetsMax = 256
	// StoresMax is the maximum number of StoreSvr addresses per Set.
	StoresMax = 16
	// AddressBytesMax is the maximum length of a StoreSvr's address.
	AddressBytesMax = 256
	// EntriesMax is the maximum number of entries in a map.
	EntriesMax = 1 << 16
)

// SetInfo holds the name, the store addresses and the latest recovery of a Set.
type SetInfo struct {
	Name string
	// Stores are the RPC addresses of the Set's StoreSvrs, as given by the operator. The list is
	// optional for the Set that hosts the directory, whose addresses all nodes already know.
	Stores []string
	// Recovery is the bootstrap ID that the Set got in its latest recovery, or empty if it has reported none. The ID of
	// a later recovery is the greater string. A store whose own ID it supersedes must stop.
	Recovery string `json:",omitempty" since:"12"`
}

// Published is the cluster-wide configuration that every Set receives: the Set map, the store
// addresses and the spaces. It is immutable, and any change to it increases Map.Version.
type Published struct {
	Map Map
	// Home is the name of the Set that hosts the directory. It is empty until a map has been
	// received.
	Home string
	// Sets is sorted by name and lists the same Sets as Map.Sets.
	Sets []SetInfo
	// Spaces lists all spaces of the cluster. It is nil if the spaces have not changed since
	// bootstrap. New spaces are appended, and none is ever removed, even if it is dropped.
	Spaces []terms.Space
}

// Info returns the addresses of the named Set, or false if there is no such Set.
func (p *Published) Info(name string) (SetInfo, bool) {
	i, ok := slices.BinarySearchFunc(p.Sets, name, func(s SetInfo, name string) int { return strings.Compare(s.Name, name) })
	if !ok {
		return SetInfo{}, false
	}
	return p.Sets[i], true
}

// Validate checks that the fields are consistent with each other and that the map covers exactly
// the listed spaces. A zero Published is valid.
func (p *Published) Validate() error {
	if p.Map.Version == 0 {
		if p.Home != "" || len(p.Sets)+len(p.Map.Sets)+len(p.Map.Entries)+len(p.Spaces) > 0 {
			return refuse("set map: a map of version 0 must be empty")
		}
		return nil
	}
	spaces := p.Spaces
	if len(spaces) == 0 {
		spaces = p.Map.spaces()
	} else if err := CheckSpaces(spaces); err != nil {
		return err
	}
	if err := p.Map.Validate(spaces); err != nil {
		return err
	}
	switch {
	case len(p.Sets) > SetsMax:
		return refuse("set map: too many sets")
	case len(p.Map.Entries) > EntriesMax:
		return refuse("set map: too many entries")
	case len(p.Sets) != len(p.Map.Sets):
		return refuse("set map: the map and the set list name different sets")
	case !p.Map.Has(p.Home):
		return refuse("set map: the directory's set is not in the map")
	}
	for i, s := range p.Sets {
		if s.Name != p.Map.Sets[i] {
			return refuse("set map: the map and the set list name different sets")
		}
		// The first Set is exempt from the naming rules, because it cannot be renamed after
		// bootstrap.
		if err := checkName(s.Name); err != nil && s.Name != p.Home {
			return err
		}
		if err := checkStores(s.Name, s.Stores, s.Name == p.Home); err != nil {
			return err
		}
	}
	return nil
}
