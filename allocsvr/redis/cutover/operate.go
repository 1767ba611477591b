package cutover

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/access"
)

// Begin records the start of the cutover in Redis. Requests for the keys being migrated fail from
// then until the first call to Marks.Turn.
func (m *Marks) Begin(ctx context.Context, clusterID string) error {
	fence, err := m.fence(ctx)
	if err != nil {
		return err
	}
	keys, args := m.batch(0)
	begun, err := beginScript.Run(ctx, m.c, keys, append(args, int64(fence+fence%2), clusterID)...).Bool()
	if err != nil {
		return m.failed(err, false)
	}
	if !begun {
		return fmt.Errorf("the Redis server at %s is used by another cluster's cutover: if that one is over, delete the key %q there", m.at.Addr, keys[0])
	}
	return nil
}

// Recover resumes a cutover after Redis has lost writes. It starts a new phase in which this
// cluster allocates the numbers.
func (m *Marks) Recover(ctx context.Context) error {
	fence, err := m.fence(ctx)
	if err != nil {
		return err
	}
	// The new phase number must exceed all earlier ones. Version 0.2.0 did not record them all, so
	// the current time serves as a second lower bound.
	turn := max(int64(fence)+2, 2*time.Now().Unix()) | 1
	if err := m.c.HSet(ctx, access.CutoverKey(""), "id", m.at.ID, "turn", turn).Err(); err != nil {
		return m.failed(err, false)
	}
	return m.Turn(ctx, true)
}

// Forget deletes the cutover's state from Redis.
func (m *Marks) Forget(ctx context.Context) error {
	return m.c.Del(ctx, access.CutoverKey("")).Err()
}

// Join records in Redis that a node takes part in the cutover.
func (m *Marks) Join(ctx context.Context, node string) error {
	keys, args := m.batch(0)
	if err := joinScript.Run(ctx, m.c, keys, append(args, "node:"+node)...).Err(); err != nil {
		return m.failed(err, false)
	}
	return nil
}

// Leave records in Redis that a node no longer takes part in the cutover.
func (m *Marks) Leave(ctx context.Context, node string) error {
	return m.c.HDel(ctx, access.CutoverKey(""), "node:"+node).Err()
}

// State describes the progress of a cutover.
type State struct {
	// Here is true if this cluster allocates the numbers, and false if Redis does.
	Here bool
	// Starting is true from Marks.Begin until the first call to Marks.Turn.
	Starting bool
	// Unfinished is true if allocation was switched to or from Redis, but some keys may not have
	// been handed over yet.
	Unfinished bool
	// Restarted is true if Redis may have lost keys, because it restarted or failed over while this
	// cluster was allocating.
	Restarted bool
	// Nodes holds the names of the nodes that have called Join.
	Nodes map[string]bool
}

// State returns the progress of the cutover.
func (m *Marks) State(ctx context.Context) (State, error) {
	fence, err := m.fence(ctx)
	if err != nil {
		return State{}, err
	}
	all, err := m.c.HGetAll(ctx, access.CutoverKey("")).Result()
	if err != nil {
		return State{}, m.failed(err, false)
	}
	turn, err := strconv.ParseInt(all["turn"], 10, 64)
	if err != nil || all["id"] != m.at.ID || Turn(turn) < fence {
		return State{}, m.failed(ErrLost, false)
	}
	s := State{Here: Turn(turn).Here(), Starting: all["starting"] != "", Unfinished: all["unfinished"] != "", Nodes: map[string]bool{}}
	if s.Here && all["history"] != "" {
		s.Restarted = !strings.Contains(m.c.Info(ctx, "replication").Val(), "master_replid:"+all["history"])
	}
	for field := range all {
		if node, ok := strings.CutPrefix(field, "node:"); ok {
			s.Nodes[node] = true
		}
	}
	return s, nil
}

// Turn switches allocation to this cluster (true) or to Redis (false). Each key is handed over when
// it is next used.
func (m *Marks) Turn(ctx context.Context, here bool) error {
	fence, err := m.fence(ctx)
	if err != nil {
		return err
	}
	keys, args := m.batch(0)
	if err := turnScript.Run(ctx, m.c, keys, append(args, int64(fence), here)...).Err(); err != nil {
		return m.failed(err, false)
	}
	_, err = m.Exchange(ctx, nil) // records the switch in this cluster too
	return err
}

// Finish records in Redis that every key has been handed over, which clears State.Unfinished.
func (m *Marks) Finish(ctx context.Context) error {
	if err := m.c.HDel(ctx, access.CutoverKey(""), "unfinished").Err(); err != nil {
		return m.failed(err, false)
	}
	return nil
}

// scanCount is the COUNT argument of each SCAN. Redis serves no other client during one SCAN call.
const scanCount = 1000

// scan passes the cutover's keys to the callback, page by page. Keys may repeat.
func (m *Marks) scan(ctx context.Context, each func(keys []string) error) error {
	var scanErr error
	err := Pinned(ctx, m.c, func(conn *redis.Conn) error {
		scanErr = m.scanOn(ctx, conn, each)
		return scanErr
	})
	if err != nil && scanErr == nil {
		return m.failed(err, false)
	}
	return err
}

func (m *Marks) scanOn(ctx context.Context, conn *redis.Conn, each func(keys []string) error) error {
	for cursor := uint64(0); ; {
		found, next, err := conn.Scan(ctx, cursor, m.at.Pattern, scanCount).Result()
		if err != nil {
			return m.failed(err, false)
		}
		keys := slices.DeleteFunc(found, func(key string) bool { return !m.at.Matches(key) })
		if len(keys) > 0 {
			if err := each(keys); err != nil {
				return err
			}
		}
		if cursor = next; cursor == 0 {
			return nil
		}
	}
}

// ExchangeAll completes the handover of every key between Redis and this cluster. It calls report
// for each page of keys.
func (m *Marks) ExchangeAll(ctx context.Context, report func(page []Key)) error {
	return m.scan(ctx, func(names []string) error {
		page := make([]Key, len(names))
		for i, name := range names {
			page[i] = Key{Name: name, Op: Follow}
		}
		turn, err := m.Exchange(ctx, page)
		if err != nil {
			return err
		}
		if report(page); !turn.Here() {
			return nil
		}
		var moved []Number
		for _, k := range page {
			if k.Exists {
				moved = append(moved, Number{Key: k.Name, Last: int64(k.After)})
			}
		}
		ctx, cancel := context.WithTimeout(ctx, m.c.Options().ReadTimeout)
		defer cancel()
		return m.Confirm(ctx, turn, moved)
	})
}

// Total returns the number of keys of any type in the Redis database, or 0 if that cannot be read.
func (m *Marks) Total(ctx context.Context) uint64 { return uint64(m.c.DBSize(ctx).Val()) }

// Other describes a Redis client that uses the server directly, bypassing this cluster.
type Other struct {
	Addr string `json:"addr"`
	Name string `json:"name,omitempty"`
	// Command is the client's last command, and IdleSeconds is the time since that command.
	Command     string `json:"command"`
	IdleSeconds int    `json:"idle_s"`
}

// Others returns the clients that still use the Redis server directly.
func (m *Marks) Others(ctx context.Context) ([]Other, error) {
	list, err := m.c.ClientList(ctx).Result()
	if err != nil {
		return nil, m.failed(err, false)
	}
	others := []Other{}
	for line := range strings.Lines(list) {
		f := map[string]string{}
		for field := range strings.FieldsSeq(line) {
			k, v, _ := strings.Cut(field, "=")
			f[k] = v
		}
		// The flags S, M and O mark replication links and monitors.
		if f["addr"] == "" || f["name"] == clientName || strings.ContainsAny(f["flags"], "SMO") {
			continue
		}
		idle, _ := strconv.Atoi(f["idle"])
		others = append(others, Other{Addr: f["addr"], Name: f["name"], Command: f["cmd"], IdleSeconds: idle})
	}
	return others, nil
}
