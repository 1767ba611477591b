package router

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/sets"
)

// Size limits of a route message. The limits on ranges, nodes and stores apply to each Set.
const (
	setsMax   = 4096
	rangesMax = 1 << 16
	nodesMax  = 1 << 16
	storesMax = 64
)

// Message converts the delta to its protocol message.
func (d Delta) Message() *seqpb.RouteTable {
	pb := &seqpb.RouteTable{Cluster: d.Cluster, ClusterId: d.ClusterID, MapVersion: d.MapVersion, Spaces: status.Spaces(d.Spaces)}
	for i := range d.Sets {
		pb.Sets = append(pb.Sets, d.Sets[i].message())
	}
	return pb
}

// Behind returns the update that brings a caller's route table up to date, or nil if none is
// needed. The arguments are the versions that the caller has.
func (t *Table) Behind(set string, mapVersion, setVersion uint64) *seqpb.RouteTable {
	if mapVersion >= t.Map.Version && setVersion >= t.VersionOf(set) {
		return nil
	}
	d, _ := t.SinceOf(set, mapVersion, setVersion)
	return d.Message()
}

func (s *SetDelta) message() *seqpb.SetRoutes {
	pb := &seqpb.SetRoutes{Name: s.Name, Version: s.Version, Since: s.Since, Sections: s.SectionCount, Stores: s.Stores}
	pb.RestoresMs, pb.RestoreFloor = s.Restores.TimesMS, s.Restores.Floor
	for _, r := range s.Ranges {
		pb.Ranges = append(pb.Ranges, r.Message())
	}
	for _, n := range s.Nodes {
		pb.Nodes = append(pb.Nodes, &seqpb.AllocNode{
			Session: uint64(n.Session), Id: n.ID, Addr: n.Addr, RedisAddr: n.RedisAddr, HttpAddr: n.HTTPAddr,
		})
	}
	if len(s.Changes) == 0 {
		return pb
	}
	pb.Owner = make([]uint64, len(s.Changes))
	pb.Epoch = make([]uint64, len(s.Changes))
	if s.Since > 0 {
		pb.Section = make([]uint32, len(s.Changes))
	}
	for i, c := range s.Changes {
		pb.Owner[i], pb.Epoch[i] = uint64(c.Owner), uint64(c.Epoch)
		if s.Since > 0 {
			pb.Section[i] = uint32(c.Section)
		}
	}
	return pb
}

// ParseDelta converts and validates a route message. Checks that need an existing table, such as
// version order and unlisted owners, are left to Merge.
func ParseDelta(pb *seqpb.RouteTable) (Delta, error) {
	var none Delta
	if pb == nil {
		return none, status.Malformedf("routes", "missing")
	}
	if err := status.CheckTexts("cluster", pb.Cluster, pb.ClusterId); err != nil {
		return none, err
	}
	if pb.ClusterId == "" {
		return none, status.Malformedf("cluster_id", "empty")
	}
	spaces, err := status.ParseSpaces(pb.Spaces)
	if err != nil {
		return none, err
	}
	if len(pb.Sets) > setsMax {
		return none, status.Malformedf("sets", "%d, at most %d are read", len(pb.Sets), setsMax)
	}
	d := Delta{Cluster: pb.Cluster, ClusterID: pb.ClusterId, MapVersion: pb.MapVersion, Spaces: spaces}
	seen := make(map[string]bool, len(pb.Sets))
	for _, s := range pb.Sets {
		part, err := parseSet(s)
		if err != nil {
			return none, err
		}
		if seen[part.Name] {
			return none, status.Malformedf("sets", "%q is listed twice", part.Name)
		}
		seen[part.Name] = true
		if len(part.Ranges) > 0 && len(spaces) == 0 {
			return none, status.Malformedf("ranges", "set %q has ranges, but the message has no spaces", part.Name)
		}
		d.Sets = append(d.Sets, part)
	}
	return d, nil
}

func parseSet(pb *seqpb.SetRoutes) (SetDelta, error) {
	var none SetDelta
	if pb == nil || pb.Name == "" {
		return none, status.Malformedf("sets", "a set has no name")
	}
	if err := status.CheckTexts("set name", pb.Name); err != nil {
		return none, err
	}
	s := SetDelta{Name: pb.Name, Version: pb.Version, Since: pb.Since, SectionCount: pb.Sections, Stores: pb.Stores}
	var err error
	if s.Ranges, err = parseRanges(pb); err != nil {
		return none, err
	}
	if len(pb.Stores) > storesMax {
		return none, status.Malformedf("stores", "set %q has %d, at most %d are read", pb.Name, len(pb.Stores), storesMax)
	}
	if err := status.CheckTexts("stores", pb.Stores...); err != nil {
		return none, err
	}
	if s.Version == 0 {
		if pb.Since != 0 || len(pb.Nodes)+len(pb.Section)+len(pb.Owner)+len(pb.Epoch) > 0 {
			return none, status.Malformedf("version", "set %q has owners but no version", pb.Name)
		}
		s.SectionCount = 0
		return s, nil
	}
	s.Restores = Restores{TimesMS: pb.RestoresMs, Floor: pb.RestoreFloor}
	if s.Changes, err = parseChanges(pb); err != nil {
		return none, err
	}
	if err := s.validate(); err != nil {
		return none, status.Malformedf("sets", "%v", err)
	}
	s.Nodes, err = parseNodes(pb)
	return s, err
}

func parseRanges(pb *seqpb.SetRoutes) ([]sets.Range, error) {
	if len(pb.Ranges) > rangesMax {
		return nil, status.Malformedf("ranges", "set %q has %d, at most %d are read", pb.Name, len(pb.Ranges), rangesMax)
	}
	var out []sets.Range
	for _, r := range pb.Ranges {
		one, err := sets.RangeOf(r)
		if err != nil {
			return nil, status.Malformedf("ranges", "set %q: %v", pb.Name, err)
		}
		out = append(out, one)
	}
	return out, nil
}

func parseChanges(pb *seqpb.SetRoutes) ([]Change, error) {
	n, listed := len(pb.Owner), len(pb.Section)
	if len(pb.Epoch) != n || pb.Since > 0 && listed != n || pb.Since == 0 && listed != 0 {
		return nil, status.Malformedf("owner", "set %q has %d owners, %d epochs and %d sections, from version %d on", pb.Name, n, len(pb.Epoch), listed, pb.Since)
	}
	out := slices.Grow([]Change(nil), n)
	for i := range pb.Owner {
		section := uint32(i)
		if pb.Since > 0 {
			section = pb.Section[i]
		}
		out = append(out, Change{Section: terms.Section(section), Owner: terms.SessionID(pb.Owner[i]), Epoch: terms.Epoch(pb.Epoch[i])})
	}
	return out, nil
}

func parseNodes(pb *seqpb.SetRoutes) ([]Node, error) {
	if len(pb.Nodes) > nodesMax {
		return nil, status.Malformedf("nodes", "set %q has %d, at most %d are read", pb.Name, len(pb.Nodes), nodesMax)
	}
	var out []Node
	for _, n := range pb.Nodes {
		if n == nil || n.Session == 0 || n.Addr == "" {
			return nil, status.Malformedf("nodes", "set %q has a node without session or address", pb.Name)
		}
		if err := status.CheckTexts("nodes", n.Id, n.Addr, n.RedisAddr, n.HttpAddr); err != nil {
			return nil, err
		}
		out = append(out, Node{
			Session: terms.SessionID(n.Session), ID: n.Id, Addr: n.Addr, RedisAddr: n.RedisAddr, HTTPAddr: n.HttpAddr,
		})
	}
	SortNodes(out)
	return out, nil
}
