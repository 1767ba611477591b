package state

import "slices"

// Replaced records the machines and Sets that a recovery had to do without, and that may come back with their data.
//
// A recovery stores it whatever the Set's cluster version is, because the backup may predate an upgrade. Only the
// Set's own stores read it, so only they need the release that made the recovery.
type Replaced struct {
	// Stores lists the RPC addresses of the Set's former stores, and those of any excluded Set that was recovered
	// before. The leader tells them of the recovery.
	Stores []string
	// Excluded lists the Sets that did not answer when the directory Set was recovered. MapVersion is the version of
	// the Set map that the recovery made.
	Excluded   []string
	MapVersion uint64
}

// Excludes reports whether the recovery was made without a Set, and that Set has had no Set map since. The second
// argument is the version of its map.
func (r *Replaced) Excludes(set string, mapVersion uint64) bool {
	return mapVersion < r.MapVersion && slices.Contains(r.Excluded, set)
}
