package numbers

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// warnOfSharedSpaces warns if the keys of the imported Redis database become the same counters as those of
// another, which the mapping can cause. An import of database 0, which is the
// usual one, warns only if the source has keys in the other database.
func (im *importing) warnOfSharedSpaces() {
	m := &im.keys
	if m.spaceGiven && !m.byDatabase { // The user has chosen a space, to which no database number need lead.
		return
	}
	for _, name := range slices.Sorted(maps.Keys(im.spaces)) {
		isImported := func(s *terms.Space) bool { return s != nil && s.Name == name }
		var others []string
		for _, n := range m.databases.Numbers(im.known) {
			db, err := m.databases.Select(n, im.known)
			shares := err == nil && n != m.db && (isImported(db.UIDs) || isImported(db.Names))
			if shares && (m.db != 0 || slices.Contains(im.redis.otherDatabases, n)) {
				others = append(others, strconv.Itoa(n))
			}
		}
		if others != nil {
			warn(im.App, "database %d shares the space %s with database %s, so equal keys in them are the same counters, and continue above the higher number: "+
				"to keep them apart, add a space, map one database to it with seqctl redis map, "+
				"and import that database again", m.db, name, strings.Join(others, " and "))
		}
	}
}
