package rediskey

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Database holds the spaces that one Redis database number maps to. At least one is set.
type Database struct{ UIDs, Names *terms.Space }

// Databases maps Redis database numbers to the names of key spaces. It holds the redis_databases
// setting.
type Databases map[int][]string

// SettingHelp describes the setting.
const SettingHelp = "spaces of Redis database numbers, each NUMBER=SPACE or NUMBER=UID_SPACE+NAME_SPACE; must be the same on all nodes"

// ConfigName is the parameter name under which Redis CONFIG GET reports the database mapping.
const ConfigName = "seqsvr-databases"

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
// database 0 also uses the first space that has string keys.
func (dbs Databases) Select(n int, spaces []terms.Space) (db Database, err error) {
	if names := dbs[n]; names != nil {
		for _, name := range names {
			i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Name == name })
			if i < 0 {
				return Database{}, fmt.Errorf("redis_databases maps database %d to the unknown space %q", n, name)
			}
			if !db.add(&spaces[i]) {
				return Database{}, fmt.Errorf("redis_databases maps database %d to two spaces of %ss", n, spaces[i].Kind)
			}
		}
		return db, nil
	}
	if n < 0 || n >= len(spaces) {
		var defaults []string
		for i, s := range spaces {
			defaults = append(defaults, fmt.Sprintf("%d is %s", i, s.Name))
		}
		return db, fmt.Errorf("DB index is out of range: %s by default; map database %d with the redis_databases setting", strings.Join(defaults, ", "), n)
	}
	db.add(&spaces[n])
	for i := 1; n == 0 && db.Names == nil && i < len(spaces); i++ {
		db.add(&spaces[i])
	}
	return db, nil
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
