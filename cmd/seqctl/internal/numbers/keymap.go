package numbers

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// nameSpace is the default space for text keys in files.
const nameSpace = "conv"

// keyMap maps a row to a seqsvr key, in the same way for import and export.
type keyMap struct {
	db int

	// databases is the cluster's mapping. It is known only if byDatabase is set.
	databases  rediskey.Databases
	byDatabase bool

	target rediskey.Database
	// The key spaces that Redis clients read. It is set only if --space may select a different one.
	served *rediskey.Database
	// A key space that accepts larger integer keys than the default space does, or nil. If there is
	// one, such keys are ambiguous and the user must pass --space.
	larger     *terms.Space
	spaceGiven bool
}

func (m *keyMap) declare(fs *pflag.FlagSet) {
	fs.IntVar(&m.db, "db", 0, "Redis database number; keys map to the counters that the Redis port serves after SELECT of it")
}

// resolve chooses the target key spaces from the --space flag, or from the Redis database number if
// byDB is set.
func (m *keyMap) resolve(ctx context.Context, a *app.App, fs *pflag.FlagSet, t *client.Table, byDB bool) (err error) {
	if m.spaceGiven = fs.Changed("space"); m.spaceGiven {
		if _, err := a.KeysOf(t, nil); err != nil {
			return err
		}
		m.target, err = rediskey.Databases{0: {a.Space}}.Select(0, t.Spaces)
	} else if m.target, err = (rediskey.Databases{0: {client.DefaultSpace, nameSpace}}).Select(0, t.Spaces); err != nil {
		m.target, err = rediskey.Databases{}.Select(0, t.Spaces)
	}
	if err != nil {
		return err
	}
	if byDB {
		return m.selectDatabase(ctx, a, t)
	}
	if usual, err := (rediskey.Databases{}).Select(0, t.Spaces); err == nil && m.spaceGiven && m.db == 0 &&
		m.target.Names == usual.Names && allsets.HasRedisPort(t) {
		m.served = &usual // the Redis port treats decimal keys as uids
	}
	for i, s := range t.Spaces {
		if !m.spaceGiven && s.Kind == terms.KindUID && m.target.UIDs != nil && s.MaxUID > m.target.UIDs.MaxUID {
			m.larger = &t.Spaces[i]
		}
	}
	return nil
}

func (m *keyMap) selectDatabase(ctx context.Context, a *app.App, t *client.Table) error {
	dbs, err := allsets.RedisDatabases(ctx, a, t)
	if err != nil {
		return err
	}
	if dbs[m.db] == nil && !allsets.HasRedisPort(t) {
		if m.db != 0 {
			warn(a, "no node has a Redis port; before you enable one, run seqctl redis map %d=%s", m.db, m.target)
		}
		return nil
	}
	m.databases, m.byDatabase = dbs, true
	served, err := dbs.Select(m.db, t.Spaces)
	switch {
	case err != nil && m.spaceGiven:
		warn(a, "the Redis port refuses SELECT %d; to serve it, run seqctl redis map %[1]d=%s", m.db, a.Space)
	case err != nil:
		return fmt.Errorf("the Redis port refuses SELECT %d: %w; for SDK clients, pass --space or import with --ignore-db", m.db, err)
	case m.spaceGiven:
		m.served = &served
	case served != m.target:
		warn(a, "database %d maps to %s instead of %s: SDK clients must use the same space", m.db, served, m.target)
		m.target = served
	}
	return nil
}

func counterIn(db rediskey.Database, row counters.Row) (rediskey.Counter, error) {
	if row.IsField {
		return db.Field([]byte(row.Key), []byte(row.Field))
	}
	return db.Key([]byte(row.Key))
}

// key returns a row's key, in the client's form and in the stores'.
func (m *keyMap) key(row counters.Row) (client.Key, terms.Key, error) {
	if row.Err != nil {
		return client.Key{}, terms.Key{}, row.Err
	}
	if row.Fingerprint != "" {
		return m.fingerprintKey(row.Fingerprint)
	}
	if uids := m.target.UIDs; m.spaceGiven && uids != nil && !row.IsField {
		id, err := uids.ParsePadded(row.Key)
		return client.In(uids.Name, strconv.FormatUint(id.UID(), 10)), id, err
	}
	c, err := counterIn(m.target, row)
	if err != nil {
		return client.Key{}, terms.Key{}, err
	}
	if _, decimal := rediskey.Decimal(c.Text); decimal && m.larger != nil && c.Space == m.target.Names {
		return client.Key{}, terms.Key{}, fmt.Errorf("key %s may be a name or a uid of space %s: pass --space, or --db 0 for Redis keys", row.Key, m.larger.Name)
	}
	return client.In(c.Space.Name, string(c.Text)), c.Key, nil
}

// checkUID rejects a key from a column of uids that would be imported as a name.
func (m *keyMap) checkUID(row counters.Row, key client.Key, literalFlag string) error {
	uids := m.target.UIDs
	switch {
	case m.spaceGiven || uids == nil || key.Space() == uids.Name:
		return nil
	case m.isPaddedUID(row, key):
		return fmt.Errorf("key %s has leading zeros: pass --space %s if it is a uid; if it is a name, pass %s",
			rowName(row), uids.Name, literalFlag)
	}
	return fmt.Errorf("key %s is in a column of uids, but is not an integer from 0 to %d: correct it, or pass --space %s if the keys are names; if only some are, pass %s",
		rowName(row), uids.MaxUID, key.Space(), literalFlag)
}

// servedElsewhere detects a key that is being imported into a space where Redis clients will not
// look. It returns the space where they will look, or "" if there is no mismatch.
func (m *keyMap) servedElsewhere(row counters.Row, key client.Key) string {
	if m.served != nil {
		if c, err := counterIn(*m.served, row); err == nil && c.Space.Name != key.Space() {
			return c.Space.Name
		}
	}
	return ""
}

func (m *keyMap) isPaddedUID(row counters.Row, key client.Key) bool {
	uids := m.target.UIDs
	if m.spaceGiven || uids == nil || row.IsField || key.Space() == uids.Name || !strings.HasPrefix(row.Key, "0") {
		return false
	}
	_, err := uids.ParsePadded(row.Key)
	return err == nil
}
