package operations

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"uuid"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/terms"
)

type cutoverStart struct {
	cutoverFlags
	at                                    access.Cutover
	caFile                                string
	ignoreDB, ignoreTTL, allowEmpty, lost bool
}

func cutoverStartCommand(a *app.App) *cobra.Command {
	var s cutoverStart
	c := &cobra.Command{
		Use:   "start --redis HOST:PORT --pattern 'seq:*'",
		Short: "Proxy matching keys from the Redis ports to the old Redis server",
		Long: `Proxy matching keys from the Redis ports to the old Redis server, which keeps allocating.
The server and every matching key are checked before anything changes. Once this succeeds,
point applications at any Redis port. Other protocols refuse these keys until the cutover ends.

After a Redis failover or a password change, run it again with the new address or password.`,
		Example: `  seqctl cutover start --redis 10.0.0.5:6379 --pattern 'seq:*'
  REDIS_PASSWORD=… seqctl cutover start --redis im.example.org:6380 --redis-tls --pattern '*'`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if s.at.Addr == "" || s.at.Pattern == "" {
				return cli.Usagef("want --redis HOST:PORT and --pattern")
			}
			if strings.Contains(s.at.Addr, "://") {
				return cli.Usagef("--redis takes HOST:PORT here, not a URL: pass its other parts as --db, --user, --redis-tls and REDIS_PASSWORD")
			}
			if err := s.readCA(); err != nil {
				return cli.Usagef("--redis-ca: %w", err)
			}
			return s.run(a, c)
		},
	}
	fs := c.Flags()
	fs.StringVar(&s.at.Addr, "redis", "", "HOST:PORT of the Redis primary; the nodes must reach it too")
	fs.StringVar(&s.at.Pattern, "pattern", "", "which keys are counters: * for any characters, ? for one")
	fs.Uint32Var(&s.at.DB, "db", 0, "Redis database number, which applications also select on the Redis ports")
	fs.StringVar(&s.at.User, "user", "", "Redis user")
	fs.BoolVar(&s.at.TLS, "redis-tls", false, "connect to Redis with TLS")
	fs.StringVar(&s.caFile, "redis-ca", "", "CA certificate file for Redis, which is passed to the nodes; implies --redis-tls (default the system's CAs)")
	fs.BoolVar(&s.ignoreDB, "ignore-db", false, "applications will use database 0 on the Redis ports, whatever --db is")
	fs.BoolVar(&s.ignoreTTL, "ignore-ttl", false, "accept keys with a TTL, although they never expire in seqsvr")
	fs.BoolVar(&s.allowEmpty, "allow-empty", false, "start although no key matches")
	fs.BoolVar(&s.lost, "lost", false, "move a running cutover to a server that has no record of it; its keys are then refused until here --lost")
	s.declare(c)
	return c
}

// readCA keeps only the file's certificates, so that a private key in the same file is not sent to
// the nodes.
func (s *cutoverStart) readCA() error {
	if s.caFile == "" {
		return nil
	}
	all, err := certs.ReadAll(s.caFile)
	s.at.TLS, s.at.CA = true, string(certs.Encode(all...))
	return err
}

func (s *cutoverStart) run(a *app.App, c *cobra.Command) error {
	ctx, at := c.Context(), s.at
	running, err := askCutover(ctx, a)
	if err != nil {
		return err
	}
	cl, err := dialCounters(ctx, a)
	if err != nil {
		return err
	}
	defer cl.Close()
	switch {
	case running == nil:
		at.ID = uuid.New().String()
		if at.Names, err = s.nameSpace(a, c, cl.Routes()); err != nil {
			return err
		}
	case running.Pattern != at.Pattern || running.DB != at.DB:
		return fmt.Errorf("a cutover of %s from database %d of %s is already running: see seqctl cutover", running.Pattern, running.DB, running.Addr)
	default:
		at.ID, at.Names = running.ID, running.Names
	}
	if err := at.Check(); err != nil {
		return cli.Usagef("%v", err)
	}
	x := openCutover(a, at, cl, s.cutoverFlags)
	defer x.marks.Close()
	if err := s.preflight(c, x, running); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	if running == nil {
		if err := x.marks.Begin(ctx, cl.Routes().ClusterID); err != nil {
			return err
		}
	}
	if err := BeginCutover(ctx, a, changeOfCutover, &x.Cutover); err != nil {
		return err
	}
	state, err := x.marks.State(ctx)
	if err != nil {
		return err
	}
	return x.switchSide(ctx, state.Here)
}

// nameSpace returns the key space in which Redis clients' non-numeric keys are stored.
func (s *cutoverStart) nameSpace(a *app.App, c *cobra.Command, t *client.Table) (string, error) {
	n := int(s.at.DB)
	if s.ignoreDB {
		n = 0
	}
	if !allsets.HasRedisPort(t) {
		return "", fmt.Errorf("no AllocSvr of cluster %s has a Redis port: set redis_listen", t.Cluster)
	}
	dbs, err := allsets.RedisDatabases(c.Context(), a, t)
	if err != nil {
		return "", err
	}
	db, err := dbs.Select(n, t.Spaces)
	// During the migration from Redis, integer keys are always stored in the default key space.
	matchesDecimals := strings.Trim(s.at.Pattern, "0123456789*?") == ""
	if err != nil || db.Names == nil || matchesDecimals && (db.UIDs == nil || db.UIDs.Name != terms.DefaultSpace) {
		return "", fmt.Errorf("the Redis ports would not serve these keys after SELECT %d: run seqctl redis map %[1]d=uid+conv, "+
			"or switch the applications to database 0 and pass --ignore-db", n)
	}
	if err := dbs.AmbiguousNames(t.Spaces); n == 0 && err != nil {
		return "", fmt.Errorf("nothing was changed, because the Redis ports would refuse these keys: %w", err)
	}
	return db.Names.Name, nil
}

func (s *cutoverStart) preflight(c *cobra.Command, x *cutoverCommand, running *access.Cutover) error {
	ctx := c.Context()
	if err := x.marks.CheckServer(ctx); err != nil || running != nil && running.Addr == x.Addr {
		return err
	}
	if err := s.checkKeys(ctx, x); err != nil {
		return err
	}
	if running != nil {
		if known, err := x.marks.KnowsCutover(ctx); err != nil || !known && !s.lost {
			return cmp.Or(err, fmt.Errorf("%s has no record of the cutover that is running on %s: check --redis; "+
				"if it is the right server and has lost its data, pass --lost", x.Addr, running.Addr))
		}
		if state, err := x.marks.State(ctx); err == nil && !state.Here {
			if err := x.confirm(c, fmt.Sprintf("repeat numbers that applications took directly from %s and that %s did not receive: "+
				"first import the counters from your database, and point all applications at seqsvr", running.Addr, x.Addr)); err != nil {
				return err
			}
		}
	}
	if dangers := x.marks.Dangers(ctx); len(dangers) > 0 {
		return x.confirm(c, "rely on a server that may lose counters: "+strings.Join(dangers, "; "))
	}
	return nil
}

// inspect counts the Redis counters that match the pattern. It fails if a matching key is not a
// counter, unless x.skipUnusable is set.
func (x *cutoverCommand) inspect(ctx context.Context) (counters int, expiring keyList, err error) {
	var unusable keyList
	err = x.marks.Inspect(ctx, func(key string, expires bool, why error) {
		if why != nil {
			unusable.add(key, why)
		} else if counters++; expires {
			expiring.add(key, nil)
		}
	})
	if err == nil && unusable.count > 0 && !x.skipUnusable {
		err = unusable.notCounters()
	}
	return counters, expiring, err
}

func (s *cutoverStart) checkKeys(ctx context.Context, x *cutoverCommand) error {
	counters, expiring, err := x.inspect(ctx)
	switch {
	case err != nil:
		return err
	case expiring.count > 0 && !s.ignoreTTL:
		return fmt.Errorf("matching keys have a TTL, and would never expire in seqsvr: %v: exclude locks and caches from the pattern, or pass --ignore-ttl", expiring)
	case counters == 0 && !s.allowEmpty:
		return fmt.Errorf("no counter matches %s in database %d of %s: check --pattern and --db, or pass --allow-empty", x.Pattern, x.DB, x.Addr)
	}
	return nil
}

type keyList struct {
	count int
	first []string
}

func (l *keyList) add(key string, why error) {
	const shown = 3
	if l.count++; l.count > shown {
		return
	}
	text := fmt.Sprintf("%.80q", key)
	if why != nil {
		text += fmt.Sprintf(" (%v)", why)
	}
	l.first = append(l.first, text)
}

func (l keyList) String() string {
	text := strings.Join(l.first, ", ")
	if more := l.count - len(l.first); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func (l keyList) notCounters() error {
	return fmt.Errorf("matching keys are not string counters: %v: pass --skip-unusable to leave them in Redis, or start with a narrower pattern; hashes move with seqctl import", l)
}
