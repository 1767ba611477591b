package cutover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Cluster gives access to this cluster's counters. dispatch.Remote implements it.
type Cluster interface {
	Spaces(context.Context) ([]terms.Space, error)
	Current(context.Context, []*dispatch.Item) error
	Advance(context.Context, []*dispatch.Item) error
}

// Op is the operation that Marks.Exchange applies to a key.
type Op string

const (
	// Read returns the key's value without changing anything in Redis.
	Read Op = "read"
	// Count adds Key.Arg to the counter in Redis. If this cluster has taken over allocation, Count
	// adds nothing: the caller must allocate from the cluster and call Marks.Confirm.
	Count Op = "count"
	// Advance advances the counter to Key.Arg. Seed is the same, but applies only to a key that does
	// not exist yet in Redis or in this cluster.
	Advance Op = "raise"
	Seed    Op = "seed"
	// Follow completes the key's handover between Redis and this cluster, without allocating.
	Follow Op = "follow"
)

// Key holds the operation that Marks.Exchange applies to one Redis key, and its result.
type Key struct {
	Name string
	Op   Op
	Arg  terms.Seq

	// Before and After are the key's counter before and after the operation. If Redis and this
	// cluster disagree, the higher value is used.
	Before, After terms.Seq
	// Existed is true if the key existed, in Redis or this cluster, before the operation. Exists is
	// true if it exists afterwards.
	Existed, Exists bool
	// Err is set if the key is not a valid counter.
	Err error
}

// Turn numbers the phases of a cutover, and only increases. Redis allocates in even phases, and
// this cluster in odd phases.
type Turn int64

// Here reports whether this cluster, rather than Redis, allocates during this phase of the cutover.
func (t Turn) Here() bool { return t%2 == 1 }

// The cluster stores the cutover's phase number in the high bits of an ordinary counter, to detect
// data loss in Redis. A restore from backup increases every counter, and the fenceShift low bits
// absorb that increase.
const fenceShift = 30

// Database returns the mapping from the cutover's Redis keys to this cluster's spaces.
func (m *Marks) Database(ctx context.Context) (rediskey.Database, error) {
	spaces, err := m.cluster.Spaces(ctx)
	if err != nil {
		return rediskey.Database{}, err
	}
	return rediskey.Databases{0: {terms.DefaultSpace, m.at.Names}}.Select(0, spaces)
}

// Exchange applies operations to keys while keeping Redis and this cluster from issuing the same
// number. It takes three steps:
//
//   - It reads this cluster's counters and the highest cutover phase that the cluster has recorded.
//   - It runs a Redis script that continues each key from the higher of the two sides' values. The
//     script fails if Redis is in an earlier phase.
//   - It advances this cluster's counters to the results, so that no returned number is reissued if
//     Redis loses writes.
func (m *Marks) Exchange(ctx context.Context, keys []Key) (Turn, error) {
	valid, ours, fence, err := m.readOurs(ctx, keys)
	if err != nil {
		return 0, err
	}
	turn, err := m.runExchange(ctx, valid, ours, Turn(fence.Value>>fenceShift))
	if err != nil {
		return 0, err
	}
	var behind []*dispatch.Item
	for i, k := range valid {
		if it := ours[i]; k.Exists && (k.After > it.Value || !it.Exists()) {
			it.To, it.Issued = k.After, true
			behind = append(behind, it)
		}
	}
	// The cluster must record a switch from Redis before it allocates any number. A switch back to
	// Redis is recorded only by a call without keys.
	if fence.To = terms.Seq(turn) << fenceShift; fence.To > fence.Value && (turn.Here() || len(keys) == 0) {
		behind = append(behind, fence)
	}
	err = all(ctx, m.cluster.Advance, behind)
	if err != nil && !turn.Here() && slices.ContainsFunc(valid, func(k *Key) bool { return k.Op == Count }) {
		err = status.Refusef(seqpb.Code_CODE_UNKNOWN_RESULT, "Redis applied the increment, but seqsvr could not record it: %v", err)
	}
	return turn, err
}

// readOurs returns the valid keys and their counters in this cluster. It also returns the counter
// that stores the cutover's phase number.
func (m *Marks) readOurs(ctx context.Context, keys []Key) (valid []*Key, ours []*dispatch.Item, fence *dispatch.Item, err error) {
	db, err := m.Database(ctx)
	if err != nil {
		return nil, nil, nil, err
	}
	itemOf := func(name string) (*dispatch.Item, error) {
		c, err := db.Key([]byte(name))
		return &dispatch.Item{Space: c.Space, Key: c.Key, Name: c.Text}, err
	}
	for i := range keys {
		var it *dispatch.Item
		if it, keys[i].Err = itemOf(keys[i].Name); keys[i].Err == nil {
			valid, ours = append(valid, &keys[i]), append(ours, it)
		}
	}
	if fence, err = itemOf(access.CutoverKey(":" + m.at.ID)); err == nil {
		err = all(ctx, m.cluster.Current, append(ours, fence))
	}
	return valid, ours, fence, err
}

func (m *Marks) fence(ctx context.Context) (Turn, error) {
	_, _, fence, err := m.readOurs(ctx, nil)
	if err != nil {
		return 0, err
	}
	return Turn(fence.Value >> fenceShift), nil
}

func (m *Marks) runExchange(ctx context.Context, keys []*Key, ours []*dispatch.Item, fence Turn) (Turn, error) {
	names, args := m.batch(len(keys))
	args = append(args, int64(fence))
	counts := false
	for i, k := range keys {
		names, args = append(names, k.Name), append(args, string(k.Op), uint64(k.Arg), uint64(ours[i].Value), ours[i].Exists())
		counts = counts || k.Op == Count
	}
	out, err := exchangeScript.Run(ctx, m.c, names, args...).StringSlice()
	if err != nil || len(out) != 1+2*len(keys) {
		return 0, m.failed(err, counts)
	}
	for i, k := range keys {
		before, after := out[1+2*i], out[2+2*i]
		if before == "error" {
			k.Err = errors.New(strings.TrimPrefix(after, "ERR "))
			continue
		}
		k.Before, k.Existed = counterOf(before)
		k.After, k.Exists = counterOf(after)
	}
	turn, err := strconv.ParseInt(out[0], 10, 64)
	if err != nil {
		return 0, m.failed(fmt.Errorf("turn: %w", err), counts)
	}
	return Turn(turn), nil
}

// counterOf parses a number that the Redis script has validated. Empty text means that the key does
// not exist.
func counterOf(text string) (value terms.Seq, exists bool) {
	n, exists := rediskey.Decimal([]byte(text))
	return terms.Seq(n), exists
}

func all(ctx context.Context, op func(context.Context, []*dispatch.Item) error, items []*dispatch.Item) error {
	if len(items) == 0 {
		return nil
	}
	if err := op(ctx, items); err != nil {
		return err
	}
	for _, it := range items {
		if it.Err != nil {
			return it.Err
		}
	}
	return nil
}
