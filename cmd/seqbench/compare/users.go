package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/bench"
)

// The users workloads model inboxes: millions of uids, each of which is used rarely. They share their
// uids, which are filled once after each start of a system.
const (
	usersFirstKey = 1e9 // Uids have 32 bits, which leaves room for maxNames.
	usersBatch    = 1000
	// usersSettle limits the wait for background work, such as Redis's rewrite of its log.
	usersSettle = 10 * time.Second
)

func (o *options) runsUsers() bool {
	return o.runs(lossWorkload) || o.runs(pushWorkload) || slices.ContainsFunc(workloads, func(w workload) bool { return w.load.UIDs && o.runs(w.Name) })
}

func (o *options) runsOnlyUsers() bool {
	others := slices.ContainsFunc(workloads, func(w workload) bool { return !w.load.UIDs && o.runs(w.Name) })
	return o.runsUsers() && !others && !o.runs(killWorkload)
}

func userName(i int) string { return strconv.FormatUint(usersFirstKey+uint64(i), 10) }

// fillUsers gives each uid its first number, unless an earlier workload or round has done so.
func fillUsers(ctx context.Context, box *sandbox, running deployment, d bench.Driver) (err error) {
	if box.usersFilled {
		return nil
	}
	if s, ok := running.(segments); ok {
		if d, err = s.reserveUsers(ctx); err != nil {
			return fmt.Errorf("fill: %w", err)
		}
	}
	increment := expectOnes(d)
	err = fillInBatches(ctx, box.users, usersBatch, userName, func(names []string) error {
		return increment(names, make([]uint64, len(names)))
	})
	if err != nil {
		return fmt.Errorf("fill: %w", err)
	}
	box.usersFilled = true
	settle(ctx, box, usersSettle)
	return nil
}

// storeOperations returns how many operations seqsvr's stores have committed.
func storeOperations(ctx context.Context, box *sandbox) (total int, err error) {
	w := storeWatch{box: box}
	err = w.sample(ctx)
	for _, node := range w.last {
		total += node.operations
	}
	return total, err
}
