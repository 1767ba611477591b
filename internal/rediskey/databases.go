package rediskey

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Database holds the spaces that one Redis database number maps to. At least one is set.
type Database struct{ UIDs, Names *terms.Space }

// String formats the spaces in the syntax of the redis_databases setting.
func (db Database) String() string {
	if db.UIDs != nil && db.Names != nil {
		return db.UIDs.Name + "+" + db.Names.Name
	}
	return cmp.Or(db.UIDs, db.Names).Name
}

// Databases maps Redis database numbers to the names of key spaces. It holds the cluster's mapping,
// or a node's setting redis_databases.
type Databases map[int][]string

// SettingHelp describes the setting.
const SettingHelp = "spaces of Redis database numbers, each NUMBER=SPACE or NUMBER=UID_SPACE+NAME_SPACE; the cluster stores those that it lacks"

// LifetimesHelp describes the setting redis_ignore_lifetimes.
const LifetimesHelp = "accept and ignore the lifetimes of Redis keys, which are otherwise errors; counters never expire"

// ParseDatabases reads entries such as "3=uid+conv" and "4=orders".
func ParseDatabases(entries []string) (Databases, error) {
	dbs := Databases{}
	for _, entry := range entries {
		number, list, _ := strings.Cut(strings.ReplaceAll(entry, " ", ""), "=")
		n, err := strconv.ParseUint(number, 10, 16)
		spaces := strings.Split(list, "+")
		if err != nil || len(spaces) > 2 || slices.Contains(spaces, "") {
			return nil, fmt.Errorf("%q: want NUMBER=SPACE or NUMBER=UID_SPACE+NAME_SPACE, with a number up to 65535", entry)
		}
		if dbs[int(n)] != nil {
			return nil, fmt.Errorf("database %d is listed twice", n)
		}
		dbs[int(n)] = spaces
	}
	return dbs, nil
}

// String formats the mapping as in "3=uid+conv 4=orders".
func (dbs Databases) String() string {
	var entries []string
	for _, n := range slices.Sorted(maps.Keys(dbs)) {
		entries = append(entries, fmt.Sprintf("%d=%s", n, strings.Join(dbs[n], "+")))
	}
	return strings.Join(entries, " ")
}

// Select returns the key spaces for Redis database n. By default, database n uses spaces[n], and
// database 0 also uses the first space that has string keys. A default never shares a space with another
// database, except that database 0 always has its default.
func (dbs Databases) Select(n int, spaces []terms.Space) (db Database, err error) {
	if slices.Equal(dbs[n], disputed) {
		return db, fmt.Errorf("database %d has no space, because the nodes' redis_databases differed: advance each key to the highest of its "+
			"numbers in their spaces, and choose one with seqctl redis map %[1]d=SPACE", n)
	}
	if names := dbs[n]; names != nil {
		for _, name := range names {
			i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Name == name })
			if i < 0 {
				return Database{}, fmt.Errorf("database %d is mapped to the unknown space %q", n, name)
			}
			if !db.add(&spaces[i]) {
				return Database{}, fmt.Errorf("database %d is mapped to two spaces of %ss", n, spaces[i].Kind)
			}
		}
		return db, nil
	}
	if n < 0 || n >= len(spaces) {
		return db, fmt.Errorf("DB index is out of range: use database 0, or give database %d a space with seqctl redis map %[1]d=SPACE", n)
	}
	db.add(&spaces[n])
	for i := 1; n == 0 && db.Names == nil && i < len(spaces); i++ {
		db.add(&spaces[i])
	}
	if other, shared := dbs.otherUser(n, spaces); shared {
		return Database{}, fmt.Errorf("database %d has no space, because %s belongs to database %d: if it has counted there before, "+
			"run seqctl redis map %[1]d=%[2]s; otherwise add a space for it, and map it to that",
			n, spaces[n].Name, other)
	}
	return db, nil
}

// Numbers returns, in ascending order, the databases that have an entry or could have a default.
func (dbs Databases) Numbers(spaces []terms.Space) []int {
	numbers := slices.Collect(maps.Keys(dbs))
	for n := range spaces {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers)
}

// otherUser returns another database that spaces[n] belongs to. Database 0's default counts even if that database is
// mapped, because the space may still have its counters.
func (dbs Databases) otherUser(n int, spaces []terms.Space) (other int, found bool) {
	if n == 0 {
		return 0, false
	}
	if n == slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Kind == terms.KindName }) {
		return 0, true
	}
	for _, other := range slices.Sorted(maps.Keys(dbs)) {
		if slices.Contains(dbs[other], spaces[n].Name) {
			return other, true
		}
	}
	return 0, false
}

func (db *Database) add(s *terms.Space) bool {
	slot := &db.Names
	if s.Kind == terms.KindUID {
		slot = &db.UIDs
	}
	if *slot != nil {
		return false
	}
	*slot = s
	return true
}
