package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

// system is one configuration under test.
type system struct {
	Name  string `json:"name"`
	Title string `json:"title"`
	// Replicated is true if the counters outlive the loss of any one machine.
	Replicated bool `json:"replicated"`
	// Fault describes what the kill test does.
	Fault string `json:"fault"`

	programs []string
	// A system has either start, or newSender if it is one of messageSystems.
	start     func(context.Context, *sandbox) (deployment, error)
	newSender senderMaker
}

type deployment interface {
	// connect creates a client, which the sandbox closes.
	connect(ctx context.Context, timeout time.Duration) (bench.Driver, error)
	// victim waits until the system is ready for the kill test, and returns the process to kill.
	victim(ctx context.Context) (*process, error)
}

const (
	faultFailover = "Leader killed; failover"
	faultRestart  = "Process killed and restarted"
	// faultNone leaves the system out of the kill test.
	faultNone = "None: no failover of its own"
)

var systems = []system{
	{"seqsvr", "seqsvr", true, faultFailover, []string{"seqsvr", "seqctl"}, startSeqsvr, nil},
	{"seqsvr-exact", "seqsvr, exact space", true, faultFailover, []string{"seqsvr", "seqctl"}, startSeqsvrExact, nil},
	{"redis-wait", "Redis, 2 replicas, WAIT", true, faultFailover, []string{"redis-server"}, startRedisReplicated, nil},
	{"redis-async", "Redis, 2 replicas, async", true, faultFailover, []string{"redis-server"}, startRedisAsync, nil},
	{"etcd", "etcd", true, faultFailover, []string{"etcd"}, startEtcd, nil},
	{"postgres", "PostgreSQL, 1 standby", true, faultNone, []string{"postgres", "initdb"}, startPostgres, nil},
	{"redis", "Redis, unsynced", false, faultRestart, []string{"redis-server"}, startRedisUnsynced, nil},
	{"redis-sync", "Redis, synced", false, faultRestart, []string{"redis-server"}, startRedisSynced, nil},
	{"segments", "Redis + MariaDB segments", false, "Redis killed and restarted empty", []string{"redis-server", "mariadbd"}, startSegments, nil},
}

func allSystems() []system { return slices.Concat(systems, messageSystems) }

func isMessageSystem(name string) bool { return slices.Contains(namesOf(messageSystems), name) }

func namesOf(systems []system) (names []string) {
	for _, s := range systems {
		names = append(names, s.Name)
	}
	return names
}

func (s system) isSeqsvr() bool { return strings.HasPrefix(s.Name, "seqsvr") }
