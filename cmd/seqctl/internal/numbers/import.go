package numbers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// importing is the state of seqctl import. It validates and buffers all input before it advances
// any counter.
type importing struct {
	*app.App
	file                                       counters.Options
	redis                                      redisInput
	keys                                       keyMap
	dry, yes, skipInvalid, ifMissing, ignoreDB bool
	mergeRepeated, force, segments, complete   bool
	// flags tells the options that the user has given from their defaults.
	flags *pflag.FlagSet

	advancer            *Advancer
	firstRejection      error
	warnedOfFingerprint bool
	spool               counters.Spool
	// known holds the cluster's spaces, and spaces a summary for each that has input.
	known  []terms.Space
	spaces map[string]*spaceSummary
	// table is nil if the input is not a file.
	table *counters.Reader
	// repeated is the number of rows whose key an earlier row has.
	repeated uint64
	// targetSets names the Sets whose disks are watched while the import writes.
	targetSets []string
}

// importSummary is the JSON output of seqctl import.
type importSummary struct {
	ImportJSON
	Repeated uint64 `json:"repeated,omitempty"`
}

type spaceSummary struct {
	space   terms.Space
	count   int
	samples []counters.Row
	largest counters.Row
	// hasFingerprint is true if a row names the space itself.
	hasFingerprint bool
}

func ImportCommand(a *app.App) *cobra.Command {
	im := &importing{App: a, spaces: map[string]*spaceSummary{}}
	var fileFlags, redisFlags pflag.FlagSet
	c := &cobra.Command{
		Use:   "import FILE.csv|- | import --redis HOST:PORT|URL --pattern 'seq:*'",
		Short: "Import counters from a file or from Redis",
		Long: `Import counters from a table of keys and last issued numbers ("-" is standard input),
or from a Redis server, Cluster or Sentinel.

All input is validated before the first write. A line may have up to 1 MiB. Counters
are never lowered, so an import can be repeated. Take a backup afterwards.
Rows with the same key get the highest number, unless another column tells them apart.
To outlast a failover, a write is retried for a minute, or for --timeout if that is longer.

Keys belong to --space. Without it, decimal keys are uids and other keys are names in
the space conv; with --redis or --db, keys map as they do on the Redis port. If a space,
column, name or number is in doubt, nothing is imported, and the error names a flag.
Passwords come from the URL, REDIS_PASSWORD and REDIS_SENTINEL_PASSWORD.
The exit status is 1 if anything was rejected or there was nothing to import.`,
		Example: `  seqctl --space chat import counters.csv --dry-run
  mysql -B -e 'SELECT id, max_seq FROM conversations' im | seqctl --space chat import -
  seqctl --space conv import invoices.csv --key-column shop_id,year
  seqctl import leaf_alloc.tsv --segments
  seqctl import --redis redis://10.0.0.5:6379/0 --pattern 'seq:*' --hashes`,
		Args: func(_ *cobra.Command, args []string) (err error) {
			if (len(args) == 1) == im.fromRedis() || len(args) > 1 {
				return cli.Usagef("want one FILE.csv, or - for standard input, or --redis HOST:PORT")
			}
			unused, source := &redisFlags, "a file"
			if im.fromRedis() {
				unused, source = &fileFlags, "--redis"
			}
			unused.VisitAll(func(f *pflag.Flag) {
				if f.Changed {
					err = cli.Usagef("--%s does not apply to %s", f.Name, source)
				}
			})
			return err
		},
		RunE: im.run,
	}
	im.file.DeclareKeyFlags(&fileFlags)
	im.file.DeclareNumberFlags(&fileFlags)
	fileFlags.BoolVar(&im.mergeRepeated, "merge-repeated", false, "treat rows with the same key as one counter, even if they differ in other columns")
	fileFlags.BoolVar(&im.segments, "segments", false, "the keys are names of segment ID generators, as in Leaf's table: start each above its number")
	fileFlags.BoolVar(&im.complete, "complete", false, "the input is complete although its last row has no line break")
	im.redis.declare(&redisFlags)
	redisFlags.BoolVar(&im.ignoreDB, "ignore-db", false, "map Redis keys like those of a file, because no client will SELECT their database")
	fs := c.Flags()
	fs.AddFlagSet(&fileFlags)
	fs.AddFlagSet(&redisFlags)
	im.keys.declare(fs)
	fs.StringVar(&im.redis.address, "redis", "", "HOST:PORT, redis:// or rediss:// URL of a Redis server, Cluster node or Sentinel")
	fs.StringVar(&im.redis.selection.Pattern, "pattern", "*", "Redis keys to import, as for SCAN")
	fs.StringVar(&im.redis.user, "user", "", "Redis user name")
	fs.BoolVar(&im.ifMissing, "if-missing", false, "leave existing counters unchanged, even if they are lower")
	fs.BoolVar(&im.dry, "dry-run", false, "show how the input is read and what would change")
	fs.BoolVar(&im.skipInvalid, "skip-invalid", false, "import the other rows if some are invalid or exceed a limit on jumps")
	fs.BoolVar(&im.force, "force", false, "override the limits that spaces have on jumps")
	app.YesFlag(c, &im.yes)
	c.MarkFlagsMutuallyExclusive("hashes", "hash-field")
	return c
}

func (im *importing) fromRedis() bool { return im.redis.address != "" }

func (im *importing) run(c *cobra.Command, args []string) error {
	ctx, fs := c.Context(), c.Flags()
	im.flags = fs
	read := im.redis.read
	if im.fromRedis() {
		if err := im.redis.configure(fs, &im.keys.db); err != nil {
			return err
		}
		im.redis.source.Options.DialTimeout, im.redis.source.Options.ReadTimeout = im.Timeout, im.Timeout
	} else {
		if err := im.file.Check(); err != nil {
			return cli.Usage(err)
		}
		in, err := openInput(c, args[0])
		if err != nil {
			return err
		}
		defer in.Close()
		im.complete = im.complete || isSavedWhole(c, args[0])
		read = func(_ context.Context, visit func(counters.Row) error) (string, error) {
			return im.readFile(in, inputName(args[0]), visit)
		}
	}
	cl, err := im.Connect(ctx)
	if err != nil {
		return err
	}
	defer cl.Close()
	// These two flags together rename the keys, so the Redis database number must not choose their
	// key space.
	ignoreDB := im.ignoreDB || im.redis.rename && fs.Changed("space")
	if err := im.keys.resolve(ctx, im.App, fs, cl.Routes(), (im.fromRedis() || fs.Changed("db")) && !ignoreDB); err != nil {
		return err
	}
	if im.segments && (im.keys.target.Names == nil || fs.Changed("db")) {
		return errors.New("nothing was imported: segment generators count in a space of names, conv by default: name one with --space, and omit --db")
	}
	im.known = cl.Routes().Spaces
	im.advancer = NewAdvancer(im.App, cl, "import", im.dry)
	defer im.spool.Close()
	description, err := read(ctx, func(row counters.Row) error { return cmp.Or(ctx.Err(), im.add(row)) })
	if ctx.Err() != nil { // after Ctrl-C, piped input may be truncated even if the read succeeded
		err = errors.New("interrupted")
	}
	if err == nil {
		im.describe(description)
		im.warnOfSharedSpaces()
		err = im.checkInput()
	}
	if err == nil {
		err = im.checkSpaces()
	}
	if err == nil {
		err = im.checkGenerators(ctx, cl)
	}
	if err == nil {
		err = im.checkJumps(ctx)
	}
	if err == nil {
		err = im.checkRoom(ctx)
	}
	if err != nil {
		im.AsJSON(importSummary{ImportJSON: im.advancer.ImportJSON})
		return fmt.Errorf("nothing was imported: %w", app.OneLine(err))
	}
	im.warnOfCutover(ctx)
	if !im.dry && !slices.Contains(args, "-") && cli.IsTerminal(c.InOrStdin()) {
		if err := im.Confirm(c, im.yes, fmt.Sprintf("import %d counters, which cannot be lowered again", im.spool.Count-im.repeated)); err != nil {
			return err
		}
	}
	return im.write(ctx)
}

func (im *importing) readFile(in io.Reader, name string, visit func(counters.Row) error) (string, error) {
	r, err := counters.NewReader(in, im.file)
	switch {
	case err != nil:
	case r.ListsSegments() && !im.flags.Changed("segments"):
		err = errors.New("this looks like the table of a segment ID service: pass --segments to seed those generators, " +
			"or --segments=false for plain counters")
	default:
		im.table = r
		if err = pipelined(r.Each, visit); err == nil && r.EndsWithinRow() && !im.complete {
			err = errors.New("the last row has no line break, so its number may be cut off: export it again, or add the line break, or pass --complete")
		}
	}
	if err != nil {
		return "", fmt.Errorf("%s: %w", name, err)
	}
	return name + ": " + r.Describe(), nil
}

func (im *importing) add(row counters.Row) error {
	if im.segments {
		row = segmentRow(row)
	}
	key, id, err := im.keys.key(row)
	if err == nil {
		err = im.checkNotFingerprint(row)
	}
	if err == nil && im.expectsUIDs() && !im.segments {
		err = im.keys.checkUID(row, key, im.table.LiteralFlag())
	}
	if err == nil {
		err = im.checkName(row, key)
	}
	if err != nil {
		im.reject(row, err)
		return nil
	}
	if space := im.keys.servedElsewhere(row, key); space != "" {
		conflict := fmt.Sprintf("Redis clients of database %d would restart %s, because they count it in space %s", im.keys.db, rowName(row), space)
		if im.keys.byDatabase {
			return fmt.Errorf("%s: omit --space, or change the database with seqctl redis map; if there are no such clients, pass --ignore-db, or for a file omit --db", conflict)
		}
		warn(im.App, "%s", conflict)
		im.keys.served = nil
	}
	s := im.spaces[key.Space()]
	if s == nil {
		space, ok := terms.SpaceNamed(im.known, key.Space())
		if !ok {
			return fmt.Errorf("the cluster has no space %q", key.Space())
		}
		s = &spaceSummary{space: space, largest: row}
		im.spaces[key.Space()] = s
	}
	s.hasFingerprint = s.hasFingerprint || row.Fingerprint != ""
	if s.count++; s.count <= sampleRows {
		s.samples = append(s.samples, row)
	}
	if row.Number > s.largest.Number {
		s.largest = row
	}
	text := cmp.Or(row.Fingerprint, key.Text())
	if s.space.Kind == terms.KindUID {
		text = strconv.FormatUint(id.UID(), 10) // 007 and 7 are one counter
	}
	return im.spool.Add(counters.SpooledRow{
		Space: s.space.ID, Position: id.Position(), Key: text, IsFingerprint: row.Fingerprint != "",
		Number: row.Number, Line: row.Line, Identity: row.Identity,
	})
}

// expectsUIDs reports whether the header promises uids, and the user has not said otherwise.
func (im *importing) expectsUIDs() bool {
	return im.table != nil && im.table.HasUIDs() && !im.file.TakesKeysLiterally()
}

func (im *importing) reject(row counters.Row, why error) {
	if im.fromRedis() {
		why = fmt.Errorf("key %s: %w", rowName(row), why)
	} else {
		why = fmt.Errorf("line %d: %w", row.Line, why)
	}
	im.firstRejection = cmp.Or(im.firstRejection, why)
	im.advancer.reject(why)
}

func (im *importing) describe(source string) {
	var out io.Writer = &im.Out
	if im.JSON() {
		out = im.Err
	}
	fmt.Fprintf(out, "read %s\n", source)
	for _, name := range slices.Sorted(maps.Keys(im.spaces)) {
		s := im.spaces[name]
		fmt.Fprintf(out, "%d for space %s:\n", s.count, name)
		for _, row := range s.samples {
			fmt.Fprintf(out, "  %s = %d\n", rowName(row), row.Number)
		}
		if s.count > sampleRows {
			fmt.Fprintf(out, "  … largest: %s = %d\n", rowName(s.largest), s.largest.Number)
		}
		if nearlyExhausted(s.largest.Number) {
			warn(im.App, "%d nearly exhausts key %s", s.largest.Number, rowName(s.largest))
		}
	}
}

// checkInput refuses a file with invalid rows, since they suggest that the others were misread too.
// It then checks the repeated keys.
func (im *importing) checkInput() error {
	switch rejected := im.advancer.Rejected; {
	case im.spool.Count == 0:
		return cmp.Or(im.firstRejection, errors.New("no counter was found"))
	case rejected > 0 && !im.fromRedis() && !im.skipInvalid:
		return fmt.Errorf("%w (%d of %d rows are invalid; --skip-invalid imports the others)", im.firstRejection, rejected, rejected+im.spool.Count)
	}
	return im.countRepeats()
}

func (im *importing) warnOfCutover(ctx context.Context) {
	rep, _ := app.AskOnce(ctx, im.App, im.Servers, im.Timeout, (*rpc.AdminConn).CutoverGet, &seqpb.CutoverGetRequest{})
	if c := rep.GetCutover(); c != nil {
		warn(im.App, "a cutover of %q is running: direct clients of %s see imported values only after its next step", c.Pattern, c.Addr)
	}
}

// eachTarget visits the advance of every counter.
func (im *importing) eachTarget(visit func(client.Target) error) error {
	names := map[terms.SpaceID]string{}
	for _, sp := range im.known {
		names[sp.ID] = sp.Name
	}
	return im.spool.EachCounter(func(c counters.SpooledRow) error {
		return visit(client.Target{Key: client.In(names[c.Space], c.Key), Hash: hashOf(&c), To: c.Number, Issued: true, IfNone: im.ifMissing, Force: im.force})
	})
}

func (im *importing) write(ctx context.Context) error {
	im.advancer.Total = im.spool.Count - im.repeated + im.advancer.Rejected
	var highest int64
	for _, s := range im.spaces {
		highest = max(highest, s.largest.Number)
	}
	im.advancer.Job = terms.NewJob(terms.Import, fmt.Sprintf("%d counters, up to %d", im.spool.Count-im.repeated, highest))
	lacksRoom, stopWatching := im.watchRoom(ctx)
	err := im.eachTarget(func(t client.Target) error {
		if full := lacksRoom.Load(); full != nil {
			return *full
		}
		return im.advancer.Add(ctx, t)
	})
	stopWatching()
	j, endErr := im.advancer.End(ctx)
	if !im.AsJSON(importSummary{ImportJSON: j, Repeated: im.repeated}) {
		verb := "raised"
		if im.dry {
			verb = "would be raised"
		}
		fmt.Fprintf(&im.Out, "%d counters: %d %s, %d unchanged; %d rejected", j.Imported, j.Advanced, verb, j.Unchanged, j.Rejected)
		if im.repeated > 0 {
			fmt.Fprintf(&im.Out, "; repeated keys: %d rows merged, keeping the highest number", im.repeated)
		}
		fmt.Fprintln(&im.Out)
	}
	err = cmp.Or(err, endErr)
	if err != nil && !im.dry {
		warn(im.App, "more counters may have been raised: the counts leave out writes that were not confirmed")
	}
	if err != nil && ctx.Err() != nil {
		return errors.New("the import was interrupted: it is incomplete, and safe to repeat")
	} else if err != nil {
		return fmt.Errorf("the import is incomplete, and safe to repeat: %w", app.OneLine(err))
	}
	if j.Rejected > 0 {
		return cli.Silent(cli.ExitFailed)
	}
	return nil
}
