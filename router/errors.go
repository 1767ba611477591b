package router

import (
	"errors"
	"fmt"
)

// InvalidError reports that a table or a route update is inconsistent. Nothing was changed.
type InvalidError struct{ Reason string }

func (e *InvalidError) Error() string { return "invalid route table: " + e.Reason }

// ForeignError reports that a route update belongs to another cluster. A cluster that was restored
// from a backup counts as another cluster, because it has a new cluster ID.
type ForeignError struct {
	Cluster, ClusterID       string
	GotCluster, GotClusterID string
}

func (e *ForeignError) Error() string {
	return fmt.Sprintf("routes of cluster %q (%s) offered to a table of cluster %q (%s): fetch the whole table and replace the held one if the cluster was restored, else check the address",
		e.GotCluster, e.GotClusterID, e.Cluster, e.ClusterID)
}

// GapError reports that a route update cannot be applied because the table has missed an earlier
// update. The caller should request the whole table.
type GapError struct {
	// Set names the Set whose routes are out of date. It is empty if the Set map is out of date.
	Set  string
	Held uint64
	// Since is the base version that the rejected update requires.
	Since uint64
}

func (e *GapError) Error() string {
	what := "the set map"
	if e.Set != "" {
		what = fmt.Sprintf("set %q", e.Set)
	}
	return fmt.Sprintf("route delta for %s builds on version %d, but version %d is held: fetch the whole table", what, e.Since, e.Held)
}

// ConflictError reports that two route updates from the same cluster contradict each other. Nothing
// was changed.
type ConflictError struct{ Reason string }

func (e *ConflictError) Error() string {
	return "conflicting routes: " + e.Reason + ": fetch the whole table and replace the held one"
}

// NeedsWhole reports whether an error from Merge can be fixed by fetching the whole table.
func NeedsWhole(err error) bool {
	var gap *GapError
	return errors.As(err, &gap)
}
