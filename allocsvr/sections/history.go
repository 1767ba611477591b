package sections

import "fmt"

// History describes what can change this Set's counters outside its change feed. The origin names the Set and
// its restores, and mapVersion grows with each migration. The nodes of a Set agree on both once they have the
// same routes. The origin is empty while the Set is closed, or if this node does not know yet.
func (t *Table) History() (origin string, mapVersion uint64) {
	set, ranges := t.cfg.Routes.Load().Set(t.cfg.Set), t.Ranges()
	if set == nil || set.Version == 0 || ranges == nil || !t.Told() || t.Closed() != nil {
		return "", 0
	}
	return fmt.Sprintf("%s %s %d %d", t.cfg.ClusterID, t.cfg.Set, set.Restores.TimesMS, set.Restores.Floor), ranges.version
}
