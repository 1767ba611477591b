package redis

import (
	"errors"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// scope tells a handler whether its arguments are Redis keys (as in GET) or fields of one Redis
// hash (as in HGET).
type scope struct {
	hash   []byte
	inHash bool
}

type handler func(c *client, in scope, args [][]byte) commandStatus

func onKeys(h handler) func(*client, [][]byte) commandStatus {
	return func(c *client, a [][]byte) commandStatus { return h(c, scope{}, a) }
}

func onFields(h handler) func(*client, [][]byte) commandStatus {
	return func(c *client, a [][]byte) commandStatus { return h(c, scope{hash: a[0], inHash: true}, a[1:]) }
}

// useDatabase selects a database by number.
func (c *client) useDatabase(n int) error {
	if n == noDatabase {
		return errSelectRefused
	}
	spaces := c.s.cfg.Spaces()
	if len(spaces) == 0 {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "the cluster's spaces are not known yet")
	}
	stored := c.s.cfg.Guard.RedisDatabases()
	if stored == nil && c.s.cfg.ClusterOnly {
		return status.Refusef(seqpb.Code_CODE_NOT_READY, "this node was added before the cluster stored its Redis databases: "+
			"upgrade and start all nodes, or give this node the redis_databases of the others")
	}
	node := c.s.databasesWith(stored)
	db, err := node.Select(n, spaces)
	if err != nil {
		return err
	}
	c.space, c.db, c.dbSource, c.dbMapping = n, db, &spaces[0], stored
	c.namesRefused = nil
	if n == 0 {
		c.namesRefused = node.Mapping().AmbiguousNames(spaces)
	}
	return nil
}

// databasesWith combines the cluster's mapping with this node's setting.
func (s *Server) databasesWith(stored *string) rediskey.Node {
	cluster, _ := rediskey.ParseStored(stored) // The leader stores only what Databases.String has written.
	return rediskey.Node{Cluster: cluster, Setting: s.cfg.Databases}
}

func (s *Server) databases() rediskey.Node { return s.databasesWith(s.cfg.Guard.RedisDatabases()) }

// noDatabase is the database of a client whose SELECT named none, or was refused before it ran.
const noDatabase = -1

var errSelectRefused = errors.New("this connection's last SELECT was refused: send it again")

// leaveDatabase makes commands on keys use database n, and fail while that has no space. Many clients ignore the refusal
// of a SELECT. On Redis they stay in their previous database, where they would take another application's numbers.
func (c *client) leaveDatabase(n int) { c.space, c.dbSource = n, nil }

func (c *client) counter(in scope, text []byte) (counter rediskey.Counter, err error) {
	// A list of spaces is never changed in place. A new one may have more spaces, or other settings.
	if spaces := c.s.cfg.Spaces(); len(spaces) == 0 || &spaces[0] != c.dbSource || c.s.cfg.Guard.RedisDatabases() != c.dbMapping {
		if err := c.useDatabase(c.space); err != nil {
			return rediskey.Counter{}, loudError{err}
		}
	}
	if in.inHash {
		counter, err = c.db.Field(in.hash, text)
	} else {
		counter, err = c.db.Key(text)
	}
	if err == nil && c.namesRefused != nil && counter.Space.Kind == terms.KindName {
		return rediskey.Counter{}, loudError{c.namesRefused}
	}
	// SELECT accepts the database of a dropped space. The commands on its keys say why they fail.
	if err == nil && counter.Space.Dropped {
		return rediskey.Counter{}, status.DroppedSpace(counter.Space.Name)
	}
	return counter, err
}

func (c *client) addCounter(in scope, text []byte, counter *rediskey.Counter) *dispatch.Item {
	it := c.t.req.Add(counter.Space, counter.Key, counter.Text)
	if in.inHash {
		it.Derived = &dispatch.RedisKey{Key: string(in.hash), Hash: true}
	} else if counter.Space.Kind == terms.KindName && string(counter.Text) != string(text) {
		it.Derived = &dispatch.RedisKey{Key: string(text)}
	}
	return it
}

func (c *client) add(in scope, text []byte) (*dispatch.Item, error) {
	counter, err := c.counter(in, text)
	if err != nil {
		return nil, err
	}
	return c.addCounter(in, text, &counter), nil
}

// later validates the current request and arranges for run to be called on a goroutine that may
// block. If run returns nil, it must have written the reply.
func (c *client) later(run func(r *dispatch.Request) error) commandStatus {
	if err := c.t.req.Admit(); err != nil {
		return c.failRequest(err)
	}
	c.t.waits = func(c *client) {
		err := run(c.t.req)
		if c.t.req.Record(err); err != nil {
			c.fail(err)
		}
	}
	return waiting
}
