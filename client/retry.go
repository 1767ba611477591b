package client

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// retryKey is the retry state of one key in a call to Client.Advance or Client.Gaps.
type retryKey struct {
	index int
	key   Key
	id    terms.Key
	space *terms.Space
	// variant holds per-request flags. Only keys with equal flags can share a request.
	variant [4]bool
	// These fields describe the last attempt. cause is nil after a success.
	set, addr string
	code      seqpb.Code
	cause     error
	// exact is set if the key's space was exact at the last attempt.
	exact bool
}

func (k *retryKey) fail(cause error) { k.code, k.cause = status.CodeOf(cause), cause }

// retrier configures the retry loop of Advance and Gaps calls. Each pass groups the keys by node,
// sends the groups in parallel, and backs off before retrying the keys that failed temporarily.
type retrier struct {
	// anyNode allows the request to go to any node in the key's Set, not only to the key's owner.
	anyNode  bool
	batchMax int
	// send makes one request. It reports the failure of a single key by calling retryKey.fail, and
	// the failure of the whole request by returning an error.
	send func(ctx context.Context, conn Conn, batch []*retryKey) error
}

// retry returns when every key has succeeded or failed permanently, or when ctx ends.
func (c *Client) retry(ctx context.Context, r retrier, keys []retryKey) {
	ctx, cancel := c.withBudget(ctx)
	defer cancel()
	deadline, _ := ctx.Deadline()
	timeout := time.Until(deadline)
	todo := make([]*retryKey, len(keys))
	for i := range keys {
		todo[i] = &keys[i]
	}
	for waits := 0; ; waits++ {
		var wg sync.WaitGroup
		groups, began := c.groupByNode(todo, r.anyNode), time.Now()
		hasHealthySet := slices.ContainsFunc(keys, func(k retryKey) bool { return c.routes.set(k.set).down.Load() == nil })
		if givesUpOnDownSets(ctx, timeout, hasHealthySet) {
			todo = c.dropDownSets(todo, groups)
		}
		for _, group := range groups {
			wg.Go(func() { c.sendGroup(ctx, r, group) })
		}
		wg.Wait()
		overBudget := c.chargeRetries(todo)
		todo = slices.DeleteFunc(todo, func(k *retryKey) bool {
			if k.cause == nil {
				return true
			}
			if k.exact {
				c.routes.avoidIfFailed(k.set, k.addr, k.code)
			}
			next, refresh := decide(outcome{code: k.code, idempotent: true})
			if (refresh && !overBudget[k.set]) || k.addr == "" {
				c.routes.refreshFor(k.set)
			}
			if next == stepWait {
				c.routes.suspect(c.routes.set(k.set), k.key, began)
			}
			return next == stepFail
		})
		if len(todo) == 0 {
			return
		}
		jitter := c.opts.rand.float()
		pause := delay(todo[0].code, waits, jitter)
		if slices.ContainsFunc(todo, func(k *retryKey) bool { return overBudget[k.set] }) {
			pause = longBackoff(jitter)
		}
		if !notify.Pause(ctx, pause) {
			for _, k := range todo {
				k.cause = joinErrors(ctx.Err(), k.cause)
			}
			return
		}
	}
}

// chargeRetries asks the budget of each Set that was too busy or too slow for a key, and reports which
// of them allow no prompt retry.
func (c *Client) chargeRetries(keys []*retryKey) (overBudget map[string]bool) {
	overBudget = map[string]bool{}
	for _, k := range keys {
		charged := k.cause != nil && needsBudget(k.code)
		if _, asked := overBudget[k.set]; asked || !charged {
			continue
		}
		s := c.routes.set(k.set)
		if status.IsOverloaded(k.cause) {
			s.markOverloaded()
		}
		overBudget[k.set] = !s.spendSpare()
	}
	return overBudget
}

// dropDownSets fails the keys of the Sets that are down, deletes their groups, and returns the other keys.
func (c *Client) dropDownSets(keys []*retryKey, groups map[retryGroup][]*retryKey) []*retryKey {
	// Each Set is asked once, so that a group and its keys get the same answer.
	down := map[string]*status.SetDownError{}
	keys = slices.DeleteFunc(keys, func(k *retryKey) bool {
		s := c.routes.set(k.set)
		if _, asked := down[k.set]; !asked {
			down[k.set] = s.down.Load()
		}
		if down[k.set] == nil {
			return false
		}
		c.routes.suspect(s, k.key, time.Now())
		k.cause = down[k.set]
		if k.code != seqpb.Code_CODE_UNKNOWN_RESULT {
			k.code = seqpb.Code_CODE_UNAVAILABLE
		}
		return true
	})
	maps.DeleteFunc(groups, func(g retryGroup, _ []*retryKey) bool { return down[g.set] != nil })
	return keys
}

func (c *Client) sendGroup(ctx context.Context, r retrier, group []*retryKey) {
	for batch := range slices.Chunk(group, r.batchMax) {
		if err := c.pool.use(batch[0].addr, func(conn Conn) error { return r.send(ctx, conn, batch) }); err != nil {
			for _, k := range batch {
				k.fail(err)
			}
		}
	}
}

type retryGroup struct {
	addr, set, space string
	variant          [4]bool
}

func (c *Client) groupByNode(keys []*retryKey, anyNode bool) map[retryGroup][]*retryKey {
	table := c.routes.hub.Load()
	groups, chosen := map[retryGroup][]*retryKey{}, map[string]string{}
	for _, k := range keys {
		route, exact, err := c.routes.lookup(table, k.id, false)
		k.exact = exact
		if k.code == seqpb.Code_CODE_NOT_OWNER { // the chosen node refused the key, so try the key's owner
			route, err = table.Lookup(k.id)
		}
		k.set, k.addr, k.cause = route.Set, route.Owner.Addr, nil
		if err == nil && anyNode { // send all keys of a Set to the same node
			k.addr = cmp.Or(chosen[k.set], k.addr)
			if k.addr == "" {
				k.addr = c.routes.anyOf(k.set)
			}
			chosen[k.set] = k.addr
		}
		if err != nil || k.addr == "" {
			k.code, k.cause = seqpb.Code_CODE_NOT_READY, joinErrors(err, errors.New("the key's section has no owner yet"))
			continue
		}
		g := retryGroup{k.addr, k.set, k.space.Name, k.variant}
		groups[g] = append(groups[g], k)
	}
	return groups
}
