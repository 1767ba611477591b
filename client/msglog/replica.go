package msglog

import (
	"cmp"
	"context"
	"database/sql"
	"path"
	"slices"
	"strings"
)

// This file recognises a replica of MySQL or MariaDB, which accepts writes by default. MariaDB and the versions
// of MySQL use different words.

// ifPrimary continues the refusal, because a primary that has a source can look like a replica.
const ifPrimary = ". If this server is the table's primary, list the table in replicate_ignore_table, " +
	"or in a ring of primaries set auto_increment_increment to their number"

// ringMin is the size of the smallest ring of primaries in which no server replicates its own replica.
const ringMin = 3

// isMySQLReplica reports whether the server gets the table from a source that does not replicate it in turn. The replacer is that of the probes.
func isMySQLReplica(ctx context.Context, conn *sql.Conn, names *strings.Replacer) bool {
	sources, _ := show(ctx, conn, "SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS")
	sources = slices.DeleteFunc(sources, func(source map[string]string) bool {
		return cmp.Or(source["replica_io_running"], source["slave_io_running"]) != "Yes"
	})
	if len(sources) == 0 {
		return false
	}
	replicas, known := show(ctx, conn, "SHOW REPLICAS", "SHOW SLAVE HOSTS")
	var schema, table string
	var primaries, foldsCase int
	const query = "SELECT COALESCE($S, DATABASE()), $N, @@auto_increment_increment, @@lower_case_table_names"
	if !known || conn.QueryRowContext(ctx, names.Replace(query)).Scan(&schema, &table, &primaries, &foldsCase) != nil {
		return false
	}
	// A member of a ring looks like the middle of a chain of replicas. Only the setting that keeps the primaries' IDs apart differs.
	if len(replicas) > 0 && primaries >= ringMin {
		return false
	}
	return slices.ContainsFunc(sources, func(source map[string]string) bool {
		id := cmp.Or(source["source_server_id"], source["master_server_id"])
		isMutual := slices.ContainsFunc(replicas, func(replica map[string]string) bool { return replica["server_id"] == id })
		return !isMutual && passesFilters(source, schema, table, foldsCase != 0)
	})
}

var likeToPattern = strings.NewReplacer(`\_`, "_", `\%`, "%", "_", "?", "%", "*")

// passesFilters applies a source's replication filters in the server's order.
func passesFilters(source map[string]string, schema, table string, foldsCase bool) bool {
	lists := func(filter, name string) bool {
		items := source[filter]
		if foldsCase {
			items, name = strings.ToLower(items), strings.ToLower(name)
		}
		return slices.ContainsFunc(strings.Split(items, ","), func(item string) bool {
			matches, _ := path.Match(likeToPattern.Replace(item), name) // A malformed pattern matches nothing.
			return item == name || matches && strings.Contains(filter, "wild")
		})
	}
	name := schema + "." + table
	switch {
	case source["replicate_do_db"] != "" && !lists("replicate_do_db", schema), source["replicate_do_db"] == "" && lists("replicate_ignore_db", schema):
		return false
	case lists("replicate_do_table", name):
		return true
	case lists("replicate_ignore_table", name):
		return false
	case lists("replicate_wild_do_table", name):
		return true
	}
	return !lists("replicate_wild_ignore_table", name) && source["replicate_do_table"] == "" && source["replicate_wild_do_table"] == ""
}

// show returns the rows of the first statement that the server accepts, with their columns' names in lower case.
func show(ctx context.Context, conn *sql.Conn, statements ...string) (all []map[string]string, ok bool) {
	for _, statement := range statements {
		err := queryRows(ctx, conn, statement, nil, func(rows *sql.Rows) error {
			names, err := rows.Columns()
			values, targets := nullStrings(len(names))
			err = cmp.Or(err, rows.Scan(targets...))
			row := map[string]string{}
			for i, name := range names {
				row[strings.ToLower(name)] = values[i].String
			}
			all = append(all, row)
			return err
		})
		if err == nil {
			return all, true
		}
	}
	return nil, false
}
