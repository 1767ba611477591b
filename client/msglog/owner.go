package msglog

import (
	"database/sql"
	"fmt"
	"hash/crc32"
	"runtime"
	"sync"
	"weak"
)

// Two spaces must not share a table, because the inbox 1001 and the group 1001 would get each other's messages. That
// could happen by accident only with the default table, so that one belongs to a single space:
//
//   - Log.Schema names a key of the table after the space, and each process checks that name.
//   - A table from elsewhere has no such name, so New also remembers the space for each pool.

// ownerPrefix begins the name of the key.
const ownerPrefix = "messages_of_space_"

// ownerKey returns the name of the key that marks a table as the space's. A space's name may not fit into an identifier.
func ownerKey(space string) string { return fmt.Sprint(ownerPrefix, crc32.ChecksumIEEE([]byte(space))) }

const otherSpace = "the default table belongs to another space, whose readers would get these messages: set Config.Table"

// ownerProbes find the key of another space. $K is the name of the Log's own key.
var ownerProbes = map[Dialect]string{
	PostgreSQL: "SELECT bool_or(conname <> '$K') FROM pg_constraint WHERE conrelid = '$T'::regclass AND conname ^@ '" + ownerPrefix + "'",
	MySQL:      "SELECT MAX(index_name <> '$K') FROM information_schema.statistics WHERE " + mysqlTable + " AND LOCATE('" + ownerPrefix + "', index_name) = 1",
	SQLite:     "SELECT INSTR(sql, ' " + ownerPrefix + "') > 0 AND INSTR(sql, ' $K ') = 0 FROM sqlite_master WHERE name = $N",
}

// defaultSpaces has the space of each pool's default table.
var defaultSpaces sync.Map

func claimDefaultTable(db *sql.DB, space string) error {
	if db == nil { // Such a Log can only return its Schema.
		return nil
	}
	key := weak.Make(db)
	owner, known := defaultSpaces.LoadOrStore(key, space)
	if !known {
		runtime.AddCleanup(db, defaultSpaces.Delete, any(key))
	} else if owner != space {
		return fmt.Errorf("msglog: spaces %q and %q: %s", owner, space, otherSpace)
	}
	return nil
}
