package router

import "fmt"

// BackwardsError reports that Publish was given a table older than the hub's.
//
// Deprecated: Only Hub.Publish returns it.
type BackwardsError struct {
	// Set names the Set whose routes are outdated. It is empty if the Set map itself is outdated.
	Set       string
	Held, Got uint64
}

func (e *BackwardsError) Error() string {
	what := "set map"
	if e.Set != "" {
		what = fmt.Sprintf("set %q", e.Set)
	}
	return fmt.Sprintf("routes of %s would go back from version %d to %d: replace explicitly if the cluster was restored", what, e.Held, e.Got)
}

// Publish replaces the hub's table, unless t is older (BackwardsError) or belongs to
// another cluster (ForeignError).
//
// Deprecated: Use Merge or Replace.
func (h *Hub) Publish(t *Table) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	held := h.Load()
	if held.Known() && held.ClusterID != t.ClusterID {
		return &ForeignError{Cluster: held.Cluster, ClusterID: held.ClusterID, GotCluster: t.Cluster, GotClusterID: t.ClusterID}
	}
	if t.Map.Version < held.Map.Version {
		return &BackwardsError{Held: held.Map.Version, Got: t.Map.Version}
	}
	for _, s := range t.Sets {
		if old := held.Set(s.Name); old != nil && s.Version < old.Version {
			return &BackwardsError{Set: s.Name, Held: old.Version, Got: s.Version}
		}
	}
	h.publish(t)
	return nil
}
