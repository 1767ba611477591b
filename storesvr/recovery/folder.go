package recovery

import "slices"

// This file finds the targets into which a folder can be restored, for seqctl verify, which has no target.

// ClusterNames returns the names of the clusters that have backups in the survey, in alphabetical order. A cluster
// that another has replaced is left out, because its backups belong to the plan of its successor.
func (s *Survey) ClusterNames() (names []string) {
	known := lineage(filter(newestFirst(s.Copies), func(c *Copy) bool { return c.Meta != nil }))
	for _, c := range known.current(filter(known, (*Copy).HasServed)) {
		names = append(names, c.Meta.Genesis.Cluster)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// setsToCover returns those of a cluster's Sets whose keys its copies must cover.
func (p *Plan) setsToCover(all []string, ofCluster []*Copy) []string {
	if !p.request.FirstSetMayRun || slices.ContainsFunc(ofCluster, func(c *Copy) bool { return c.Meta.Directory != nil }) {
		return all
	}
	p.note("warning: there is no backup of the first Set here, so these can recover only their own Sets, in the "+
		"running %s: verify the backups of its other Sets too", ofCluster[0].Whose())
	return slices.DeleteFunc(slices.Clone(all), func(set string) bool {
		return first(ofCluster, func(c *Copy) bool { return c.Set == set }) == nil
	})
}
