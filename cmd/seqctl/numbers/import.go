package numbers

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/app"
)

// nameSpace is where the Redis port has text keys; see docs/reference/redis.md.
const nameSpace = "conv"

type importing struct {
	*app.App
	redis, pattern, user string
	db                   int
	dry, yes             bool
	// given: all keys are of --space. Else it depends on the key, as on the Redis port.
	given bool
}

func ImportCommand(a *app.App) *cobra.Command {
	im := &importing{App: a}
	c := &cobra.Command{
		Use:   "import FILE.csv|- | import --redis HOST:PORT --pattern 'seq:*'",
		Short: "Bring counters from another system",
		Long: `Bring counters from another system: from a file with lines KEY,LAST-NUMBER ("-" is
standard input), or from a Redis server.

Each counter is raised to at least its number, and none is ever lowered. So an
import can be repeated, and goes on where it was interrupted. Keys are of --space;
without it a decimal number is a uid and any other text a name of the space conv, as
on the Redis port. Make a backup afterwards: an older one does not know how far the
counters were raised. The password of the Redis server is taken from REDIS_PASSWORD.`,
		Example: `  seqctl --space conv import counters.csv --dry-run
  mysql -BN -e "SELECT CONCAT(id,',',seq) FROM conversations" im | seqctl --space conv import -
  seqctl import --redis 10.0.0.5:6379 --pattern 'seq:*'`,
		Args: func(_ *cobra.Command, args []string) error {
			if (len(args) == 1) == (im.redis != "") || len(args) > 1 {
				return cli.Usagef("want one FILE.csv, or - for standard input, or --redis HOST:PORT")
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			im.given = c.Flags().Changed("space")
			return im.run(c, args)
		},
	}
	fs := c.Flags()
	fs.StringVar(&im.redis, "redis", "", "HOST:PORT of the Redis server that has the counters")
	fs.StringVar(&im.pattern, "pattern", "*", "which keys of the Redis server, as for SCAN")
	fs.IntVar(&im.db, "db", 0, "database of the Redis server")
	fs.StringVar(&im.user, "user", "", "user of the Redis server")
	fs.BoolVar(&im.dry, "dry-run", false, "change nothing, and say what would be raised")
	app.YesFlag(c, &im.yes)
	return c
}

func (im *importing) run(c *cobra.Command, args []string) error {
	ctx := c.Context()
	source, what := im.fromRedis, im.redis
	if im.redis == "" {
		what = args[0]
		f, size, err := openCSV(c, what)
		if err != nil {
			return err
		}
		defer f.Close()
		source = func(ctx context.Context, r *Raiser) error { return im.fromCSV(ctx, r, f, size) }
	}
	// Only a person can be asked; a script has said what it wants.
	if !im.dry && what != "-" && app.IsTerminalReader(c.InOrStdin()) {
		if err := im.Confirm(c, im.yes, "raise the counters that "+what+" has; a raised counter cannot be lowered again (--dry-run shows what would change)"); err != nil {
			return err
		}
	}
	dctx, cancel := context.WithTimeout(ctx, im.Timeout)
	defer cancel()
	cl, err := im.Dial(dctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	if _, known := cl.Routes().Space(im.Space); im.given && !known {
		_, err := im.KeysOf(cl.Routes(), nil)
		return err
	}
	r := NewRaiser(im.App, cl, "import", im.dry)
	err = source(ctx, r)
	j, endErr := r.End(ctx)
	im.report(&j)
	if err = errors.Join(err, endErr); err != nil {
		return fmt.Errorf("%w: run it again to go on: what was raised stays so", app.OneLine(err))
	}
	if j.Rejected > 0 {
		return cli.Silent(cli.ExitFailed)
	}
	return nil
}

func (im *importing) report(j *ImportJSON) {
	if im.AsJSON(j) {
		return
	}
	verb := "raised"
	if im.dry {
		verb = "would be raised"
	}
	fmt.Fprintf(&im.Out, "%d counters: %d %s, %d unchanged; %d rejected\n", j.Imported, j.Raised, verb, j.Unchanged, j.Rejected)
}

// key is the counter of a key of the other system.
func (im *importing) key(text string) client.Key {
	switch {
	case im.given:
		return client.In(im.Space, text)
	case text == "0" || text != "" && text[0] != '0' && strings.Trim(text, "0123456789") == "":
		return client.In(client.DefaultSpace, text)
	}
	return client.In(nameSpace, text)
}

// add raises one counter, or rejects it: a bad one does not hold up the others.
func (im *importing) add(ctx context.Context, r *Raiser, where, key, number string) error {
	to, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	if err != nil || to < 0 {
		r.reject("%s: key %q has %q, which is no counter", where, key, number)
		return nil //nolint:nilerr // it is in the report
	}
	t := client.Target{Key: im.key(key), To: to}
	space, ok := r.Cl.Routes().Space(t.Key.Space())
	if !ok {
		r.reject("%s: the cluster has no space %q for key %q: name one with --space", where, t.Key.Space(), key)
		return nil
	}
	if _, err := space.Parse(key); err != nil {
		r.reject("%s: %v", where, err)
		return nil
	}
	return r.Add(ctx, t)
}

func openCSV(c *cobra.Command, name string) (io.ReadCloser, int64, error) {
	if name == "-" {
		return io.NopCloser(c.InOrStdin()), 0, nil
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, 0, fmt.Errorf("%w: name a file with lines KEY,NUMBER, or - for standard input", err)
	}
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, 0, err
	}
	return f, st.Size(), nil
}

// fromCSV reads lines KEY,NUMBER. A first line without a number is a heading.
func (im *importing) fromCSV(ctx context.Context, r *Raiser, f io.Reader, size int64) error {
	lines := csv.NewReader(f)
	lines.FieldsPerRecord, lines.ReuseRecord, lines.LazyQuotes = -1, true, true
	for n := uint64(1); ; n++ {
		fields, err := lines.Read()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.As(err, new(*csv.ParseError)) {
			return err
		}
		if n%raiserBatch == 0 && size > 0 {
			// How many there are is told by how long they are so far.
			r.mu.Lock()
			r.Total = n * uint64(size) / uint64(lines.InputOffset())
			r.mu.Unlock()
		}
		if err != nil {
			r.reject("%v", err)
			continue
		}
		line, _ := lines.FieldPos(0)
		switch {
		case len(fields) != 2:
			r.reject("line %d has %d fields, want KEY,NUMBER", line, len(fields))
		case n == 1 && strings.Trim(fields[1], " -0123456789") != "":
		default:
			if err := im.add(ctx, r, fmt.Sprintf("line %d", line), fields[0], fields[1]); err != nil {
				return err
			}
		}
	}
}

// scanCount is how many keys the Redis server looks at for one reply.
const scanCount = 5000

// fromRedis reads the keys that match, and their numbers. What is no number, a lock for
// instance, is rejected.
func (im *importing) fromRedis(ctx context.Context, r *Raiser) error {
	redis.SetLogger(&logging.VoidLogger{}) // each call has its error
	rdb := redis.NewClient(&redis.Options{
		Addr: im.redis, DB: im.db, Username: im.user, Password: os.Getenv("REDIS_PASSWORD"),
		DialTimeout: im.Timeout, ReadTimeout: im.Timeout + raiserPatience,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	defer rdb.Close()
	size, err := rdb.DBSize(ctx).Result()
	if err != nil {
		return fmt.Errorf("the Redis server at %s did not answer: %w: check --redis, --db, --user and REDIS_PASSWORD", im.redis, err)
	}
	if im.pattern == "*" {
		r.Total = uint64(size)
	}
	for cursor := uint64(0); ; {
		keys, next, err := rdb.ScanType(ctx, cursor, im.pattern, scanCount, "string").Result()
		if err != nil {
			return fmt.Errorf("reading the keys of %s: %w", im.redis, err)
		}
		if len(keys) > 0 {
			values, err := rdb.MGet(ctx, keys...).Result()
			if err != nil {
				return fmt.Errorf("reading the counters of %s: %w", im.redis, err)
			}
			for i, v := range values {
				if v == nil {
					continue // it is gone by now
				}
				if err := im.add(ctx, r, im.redis, keys[i], fmt.Sprint(v)); err != nil {
					return err
				}
			}
		}
		if cursor = next; cursor == 0 {
			return nil
		}
	}
}
