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
// of MySQL use different words. MySQL shows nothing to a user without rights on the server, so that user passes.

// ifPrimary continues the refusal, because a primary that has a source can look like a replica.
const ifPrimary = ". If this server is the table's primary, list the table in replicate_ignore_table, " +
	"or in a ring of primaries set auto_increment_increment to their number"

// ringMin is the size of the smallest ring of primaries in which no server replicates its own replica.
const ringMin = 3

// isMySQLReplica reports whether the server gets the table from a source that does not replicate it in turn. The replacer is that of the probes.
func isMySQLReplica(ctx context.Context, conn *sql.Conn, names *strings.Replacer) bool {
	sources, sourcesKnown := show(ctx, conn, "SHOW ALL SLAVES STATUS", "SHOW REPLICA STATUS", "SHOW SLAVE STATUS")
	replicas, replicasKnown := show(ctx, conn, "SHOW REPLICAS", "SHOW SLAVE HOSTS")
	if !sourcesKnown || !replicasKnown {
		sources, replicas = publicSource(ctx, conn), nil
	}
	sources = slices.DeleteFunc(sources, func(source map[string]string) bool {
		return cmp.Or(source["replica_io_running"], source["slave_io_running"]) != "Yes"
	})
	if len(sources) == 0 {
		return false
	}
	var schema, table string
	var primaries, foldsCase int
	const query = "SELECT COALESCE($S, DATABASE()), $N, @@auto_increment_increment, @@lower_case_table_names"
	if conn.QueryRowContext(ctx, names.Replace(query)).Scan(&schema, &table, &primaries, &foldsCase) != nil {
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

// publicSource describes MariaDB's source from the variables that every user may see. They do not tell who the server's
// replicas are. A server that has any may be one of several primaries, so no source is returned for it.
func publicSource(ctx context.Context, conn *sql.Conn) (sources []map[string]string) {
	status, _ := show(ctx, conn, "SHOW GLOBAL STATUS LIKE 'slave%'")
	filters, _ := show(ctx, conn, "SHOW GLOBAL VARIABLES LIKE 'replicate%'")
	source := map[string]string{"slave_io_running": "Yes"}
	for _, row := range slices.Concat(status, filters) {
		source[strings.ToLower(row["variable_name"])] = row["value"]
	}
	// Slave_running and the heartbeat describe only the connection without a name. Slaves_running also counts named
	// connections, but even while their source is down, when one of two primaries must go on alone.
	hasNamedSource := source["slaves_running"] != "0" && strings.Trim(source["slave_heartbeat_period"], "0.") == ""
	if source["slaves_connected"] == "0" && (source["slave_running"] == "ON" || hasNamedSource) {
		return []map[string]string{source}
	}
	return nil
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
