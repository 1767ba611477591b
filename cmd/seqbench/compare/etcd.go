package main

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

type etcdCluster struct {
	box    *sandbox
	leader atomic.Int32
}

func startEtcd(ctx context.Context, box *sandbox) (deployment, error) {
	peerURL := func(i int) string { return "http://" + box.addr(replicas+i) }
	members := strings.Join(eachNode(func(i int) string { return nodeName(i) + "=" + peerURL(i) }), ",")
	for i, name := range eachNode(nodeName) {
		url := "http://" + box.addr(i)
		args := []string{
			"--name", name, "--data-dir", box.file(name), "--initial-cluster", members,
			"--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", peerURL(i), "--initial-advertise-peer-urls", peerURL(i),
			"--max-txn-ops", strconv.Itoa(2 * batchTarget), "--logger", "zap", "--log-level", "error",
		}
		if box.runs(killWorkload) || box.runs(lossWorkload) {
			ms := int(failureTimeout.Milliseconds())
			args = append(args, "--election-timeout", strconv.Itoa(ms), "--heartbeat-interval", strconv.Itoa(ms/10))
		}
		if err := box.spawn(name, "etcd", args...); err != nil {
			return nil, err
		}
	}
	e := &etcdCluster{box: box}
	_, err := e.victim(ctx)
	return e, err
}

func (e *etcdCluster) findLeader(ctx context.Context, c etcdClient) error {
	errs := errors.New("no etcd member is the leader")
	for i := range replicas {
		leads, err := c.isLeader(ctx, e.box.addr(i))
		if leads {
			e.leader.Store(int32(i))
			return nil
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

func (e *etcdCluster) victim(ctx context.Context) (*process, error) {
	c := newEtcdClient(time.Second)
	defer c.CloseIdleConnections()
	if err := e.box.await(ctx, "a leader", func() error { return e.findLeader(ctx, c) }); err != nil {
		return nil, err
	}
	return e.box.process(nodeName(int(e.leader.Load())))
}

func (e *etcdCluster) connect(ctx context.Context, timeout time.Duration) (bench.Driver, error) {
	c := newEtcdClient(timeout)
	e.box.onClose(c.CloseIdleConnections)
	put := func(names []string, numbers []uint64) error {
		return c.put(ctx, e.box.addr(int(e.leader.Load())), names, numbers)
	}
	return coalesceOverlapping(e.box, func(names []string, numbers []uint64) error {
		groups := splitDuplicates(names) // A transaction may write a key only once.
		errs := make([]error, len(groups))
		var wg sync.WaitGroup
		for i, group := range groups {
			wg.Go(func() { errs[i] = callSubset(put, group, names, numbers) })
		}
		wg.Wait()
		if err := errors.Join(errs...); err != nil {
			return errors.Join(err, e.findLeader(ctx, c))
		}
		return nil
	}), nil
}

// splitDuplicates divides the indexes of names into the fewest groups that hold no name twice.
func splitDuplicates(names []string) (groups [][]int) {
	seen := make(map[string]int, len(names))
	for i, name := range names {
		n := seen[name]
		seen[name]++
		if n == len(groups) {
			groups = append(groups, nil)
		}
		groups[n] = append(groups[n], i)
	}
	return groups
}
