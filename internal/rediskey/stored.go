package rediskey

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// The cluster stores one mapping, which all nodes follow. A node's setting adds an entry that the cluster
// lacks, unless another node's setting differs. Only an operator moves a database away from its entry or
// its default. A node refuses a database for which its setting and the cluster differ.
//
// A new or upgraded cluster stores no mapping at first, and each node follows its own setting.

// disputed is the entry of a database that the nodes counted in different spaces before the cluster stored
// a mapping. No space can have this name.
var disputed = []string{"?"}

// unset is how a node reports an empty setting. An empty report says nothing about the setting.
const unset = "unset"

// ClusterOnly is the setting, and the report, of a node that was added to a cluster. Such a node does not know
// its neighbours' settings, so it refuses all databases until the cluster stores a mapping.
const ClusterOnly = "cluster"

// ParseStored reads the cluster's mapping. The result is nil only if the cluster stores none yet.
func ParseStored(text *string) (Databases, error) {
	if text == nil {
		return nil, nil
	}
	return ParseDatabases(strings.Fields(*text))
}

// Report returns a node's setting in the form that SettingsOf reads.
func (dbs Databases) Report() string { return cmp.Or(dbs.String(), unset) }

// SettingsOf returns the setting of each node that has a Redis port, except for ClusterOnly. It fails if one
// has not reported it.
func SettingsOf(nodes []*seqpb.AllocStatus) (settings map[string]Databases, err error) {
	settings = map[string]Databases{}
	for _, n := range nodes {
		switch report := n.Report.GetRedisDatabases(); {
		case n.RedisAddr == "" || report == ClusterOnly:
		case report == "":
			return nil, fmt.Errorf("node %s has not reported its redis_databases", n.Id)
		case report == unset:
			settings[n.Id] = Databases{}
		default:
			if settings[n.Id], err = ParseStored(&report); err != nil {
				return nil, fmt.Errorf("the redis_databases of node %s: %w", n.Id, err)
			}
		}
	}
	return settings, nil
}

// Check returns an error unless every entry names spaces in which a database can count.
func (dbs Databases) Check(spaces []terms.Space) error {
	for _, n := range slices.Sorted(maps.Keys(dbs)) {
		if _, err := dbs.Select(n, spaces); err != nil {
			return err
		}
		for _, dropped := range terms.DroppedNames(spaces) {
			if slices.Contains(dbs[n], dropped) {
				return fmt.Errorf("space %q was dropped: name another space", dropped)
			}
		}
	}
	return nil
}

// Lacks returns the entries of a setting that the cluster's mapping has not, and whose spaces exist.
func (dbs Databases) Lacks(setting Databases, spaces []terms.Space) map[int]Database {
	lacking := map[int]Database{}
	for n := range setting {
		if db, err := setting.Select(n, spaces); err == nil && dbs[n] == nil {
			lacking[n] = db
		}
	}
	return lacking
}

// Merge returns the cluster's mapping with what the nodes' settings add to it.
func (dbs Databases) Merge(settings map[string]Databases, spaces []terms.Space) Databases {
	merged := Databases{}
	maps.Copy(merged, dbs)
	// Sort the nodes, because equal entries may list their two spaces in either order.
	nodes := slices.Sorted(maps.Keys(settings))
	for _, node := range nodes {
		for n, db := range merged.Lacks(settings[node], spaces) {
			// Keys may have counted in the default even if no connected node serves it now.
			if dbs != nil && (Databases{}).CountsElsewhere(n, db, spaces) {
				continue
			}
			countsElsewhere := func(other string) bool { return settings[other].CountsElsewhere(n, db, spaces) }
			if !slices.ContainsFunc(nodes, countsElsewhere) {
				merged[n] = settings[node][n]
			} else if dbs == nil {
				merged[n] = disputed
			}
		}
	}
	return merged
}

// CountsElsewhere reports whether database n serves keys that would be other counters in db.
func (dbs Databases) CountsElsewhere(n int, db Database, spaces []terms.Space) bool {
	now, err := dbs.Select(n, spaces)
	if n == 0 && dbs.PassesOverChat(spaces) {
		return now.UIDs != db.UIDs // It refuses all names.
	}
	return err == nil && now != db
}

// Node is what decides the spaces of the databases on one node.
type Node struct {
	// Cluster is nil until the cluster stores a mapping.
	Cluster, Setting Databases
}

// Mapping returns the mapping that the node follows.
func (node Node) Mapping() Databases {
	if node.Cluster == nil {
		return node.Setting
	}
	return node.Cluster
}

// Select is like [Databases.Select], but refuses a database for which the node's setting and the cluster differ.
func (node Node) Select(n int, spaces []terms.Space) (Database, error) {
	db, err := node.Mapping().Select(n, spaces)
	if node.Setting[n] == nil || slices.Equal(node.Cluster[n], disputed) {
		return db, err
	}
	own, invalid := node.Setting.Select(n, spaces)
	switch {
	case invalid != nil:
		return Database{}, fmt.Errorf("this node's redis_databases: %w", invalid)
	case err != nil:
		return Database{}, fmt.Errorf("this node's redis_databases has %d=%s, which the cluster has not stored yet: "+
			"try again, or run seqctl redis map %[1]d=%[2]s", n, own)
	case own != db:
		return Database{}, fmt.Errorf("this node's redis_databases has %d=%s, but the cluster has %[1]d=%[3]s: remove the entry and restart "+
			"the node, or change the cluster with seqctl redis map %[1]d=%[2]s", n, own, db)
	}
	return db, nil
}
