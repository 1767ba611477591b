package cluster

import (
	"net"
	"slices"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/lease"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// replicationStall is how long the test blocks replication before it kills the primary server.
const replicationStall = 200 * time.Millisecond

// This test runs the same INCR clients against redis-server and against seqsvr, kills the
// allocating machine, and counts duplicate numbers.
func TestMachineLossRepeatsNumbersInRedisButNotInSeqsvr(t *testing.T) {
	testenv.Long(t)
	twice, numbers := loseRedisMaster(t, false)
	t.Logf("redis-server, its replica kept up: %d of %d numbers given twice", twice, numbers)
	twice, numbers = loseRedisMaster(t, true)
	t.Logf("redis-server, its replica %v behind: %d of %d numbers given twice", replicationStall, twice, numbers)
	if twice == 0 {
		t.Error("this test does not see numbers that are given twice")
	}
	twice, numbers = loseAllocSvr(t)
	t.Logf("seqsvr, its stores deaf for %v: %d of %d numbers given twice", replicationStall, twice, numbers)
	if twice > 0 {
		t.Error("numbers were given twice")
	}
}

func countDuplicates(t *testing.T, addrs []string, fault func(apps []*application)) (twice, numbers int) {
	t.Helper()
	apps := make([]*application, 16)
	for i := range apps {
		apps[i] = &application{got: map[string][]int64{}, others: addrs}
		apps[i].use(addrs[0])
	}
	withApplications(t, apps, func() {
		time.Sleep(time.Second)
		fault(apps)
		for _, a := range apps {
			awaitMore(t, &a.given, 50)
		}
	})
	for _, got := range numbersOf(apps) {
		numbers += len(got)
		slices.Sort(got)
		twice += len(got) - len(slices.Compact(got))
	}
	return twice, numbers
}

func loseRedisMaster(t *testing.T, lags bool) (twice, numbers int) {
	t.Helper()
	master := servers.StartRedis(t, "--repl-diskless-sync-delay", "0")
	link := servers.StartProxy(t, master.Addr)
	host, port, _ := net.SplitHostPort(link.Addr())
	replica := servers.StartRedis(t, "--replicaof", host, port)
	r := goredis.NewClient(&goredis.Options{Addr: replica.Addr})
	defer r.Close()
	for r.InfoMap(t.Context(), "replication").Item("Replication", "master_link_status") != "up" {
		time.Sleep(10 * time.Millisecond)
	}
	return countDuplicates(t, []string{master.Addr, replica.Addr}, func(apps []*application) {
		if lags {
			link.Close()
			time.Sleep(replicationStall)
			awaitProgress(t, apps)
		}
		master.Kill()
		must(t, r.ReplicaOf(t.Context(), "NO", "ONE").Err())
	})
}

// loseAllocSvr kills an AllocSvr and deletes its arena, so that only the state in the stores
// survives.
func loseAllocSvr(t *testing.T) (twice, numbers int) {
	t.Helper()
	p := startProcesses(t, ProcessOptions{Redis: true, LeaseTTL: lease.DefaultTTL})
	each := func(do func(*Process) error, nodes ...*Process) {
		t.Helper()
		for _, m := range nodes {
			must(t, do(m))
		}
	}
	return countDuplicates(t, []string{p.Allocs[0].RedisAddr, p.Allocs[1].RedisAddr}, func([]*application) {
		each((*Process).Pause, p.Stores[:2]...)
		time.Sleep(replicationStall)
		each((*Process).Kill, p.Allocs[0])
		each((*Process).RemoveData, p.Allocs[0])
		each((*Process).Resume, p.Stores[:2]...)
	})
}
