package rediskey

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// By default, database 2 is chat, and database 3 is orders.
var fourSpaces = append(terms.DefaultSpaces(),
	terms.Space{ID: 3, Name: "chat", Kind: terms.KindName}, terms.Space{ID: 4, Name: "orders", Kind: terms.KindName})

const notStored = "not stored"

func mappingOf(t *testing.T, text string) Databases {
	t.Helper()
	if text == notStored {
		return nil
	}
	dbs, err := ParseStored(&text)
	testenv.Must(t, err)
	return dbs
}

func TestSettingsAddOnlyWhatNoNodeCountsElsewhere(t *testing.T) {
	for _, c := range []struct {
		name, stored string
		settings     []string
		want         string
	}{
		{"no settings", notStored, []string{"", ""}, ""},
		{"equal settings", notStored, []string{"0=uid+conv 2=orders", "0=conv+uid 2=orders"}, "0=uid+conv 2=orders"},
		{"different entries", notStored, []string{"0=uid+conv 1=conv", "0=uid+chat 1=conv"}, "0=? 1=conv"},
		{"an entry against a default", notStored, []string{"", "2=orders"}, "2=?"},
		{"an entry that equals the default", notStored, []string{"", "3=orders"}, "3=orders"},
		{"a database that the other node refuses", notStored, []string{"", "1=conv 9=chat"}, "1=conv 9=chat"},
		{"names that the other node refuses", notStored, []string{"", "0=uid+chat"}, "0=uid+chat"},
		{"uids that the other node counts", notStored, []string{"", "0=chat"}, "0=?"},
		{"an unknown space", notStored, []string{"1=staging"}, ""},
		{"a new database", "0=uid+conv", []string{"", "1=conv"}, "0=uid+conv 1=conv"},
		{"a stored entry", "0=uid+conv", []string{"0=uid+chat", "0=uid+chat"}, "0=uid+conv"},
		{"a disputed entry", "2=?", []string{"2=orders"}, "2=?"},
		{"one node against a default", "", []string{"", "2=orders"}, ""},
		{"all connected nodes against a default", "", []string{"2=orders", "2=orders"}, ""},
		{"a default that another entry has taken", "1=chat", []string{"", "1=chat 2=orders"}, "1=chat"},
		{"a default that is spelled out", "", []string{"", "0=uid+conv 3=orders"}, "0=uid+conv 3=orders"},
		{"names that the default refuses", "", []string{"", "0=uid+chat"}, "0=uid+chat"},
		{"two new entries", "", []string{"1=orders", "1=chat"}, ""},
	} {
		settings := map[string]Databases{}
		for i, text := range c.settings {
			settings[fmt.Sprint("n", i)] = mappingOf(t, text)
		}
		if got := mappingOf(t, c.stored).Merge(settings, fourSpaces).String(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestANodeRefusesADatabaseInWhichItDiffersFromTheCluster(t *testing.T) {
	for _, c := range []struct{ stored, setting, want string }{
		{notStored, "2=orders", "orders"},
		{"2=orders", "", "orders"},
		{"2=orders", "2=orders 3=chat", "orders"},
		{"", "2=chat", "chat"},
		{"", "2=orders", "this node's redis_databases has 2=orders, but the cluster has 2=chat"},
		{"2=orders", "2=chat", "this node's redis_databases has 2=chat, but the cluster has 2=orders"},
		{"5=chat", "2=orders", "this node's redis_databases has 2=orders, which the cluster has not stored yet"},
		{"2=orders", "2=staging", "this node's redis_databases: database 2 is mapped to the unknown space"},
		{"2=?", "", "database 2 has no space, because the nodes' redis_databases differed"},
		{"2=?", "2=orders", "database 2 has no space, because the nodes' redis_databases differed"},
	} {
		db, err := Node{Cluster: mappingOf(t, c.stored), Setting: mappingOf(t, c.setting)}.Select(2, fourSpaces)
		got := fmt.Sprint(err)
		if err == nil {
			got = db.String()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("cluster %q, setting %q: got %q, want %q", c.stored, c.setting, got, c.want)
		}
	}
}

func TestANodeThatHasNotReportedIsNotTakenToHaveNoSetting(t *testing.T) {
	reporting := func(id string, setting Databases) *seqpb.AllocStatus {
		return &seqpb.AllocStatus{Id: id, RedisAddr: "host:7379", Report: &seqpb.NodeReport{RedisDatabases: setting.Report()}}
	}
	nodes := []*seqpb.AllocStatus{reporting("n1", nil), reporting("n2", Databases{1: {"conv"}}), {Id: "without a port"}}
	nodes = append(nodes, &seqpb.AllocStatus{Id: "added", RedisAddr: "host:7379", Report: &seqpb.NodeReport{RedisDatabases: ClusterOnly}})
	if settings, err := SettingsOf(nodes); err != nil || fmt.Sprint(settings) != "map[n1: n2:1=conv]" {
		t.Errorf("got %v, %v", settings, err)
	}
	if settings, err := SettingsOf(append(nodes, &seqpb.AllocStatus{Id: "n3", RedisAddr: "host:7379"})); err == nil {
		t.Errorf("got %v", settings)
	}
}
