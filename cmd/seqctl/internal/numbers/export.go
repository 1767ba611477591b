package numbers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

type exportJSON struct {
	Key    string  `json:"key"`
	Field  *string `json:"field,omitempty"`
	Number int64   `json:"number"`
	// Fingerprint is set if the key's name is unknown.
	Fingerprint string `json:"fingerprint,omitempty"`
}

// exporting is the state of seqctl export. It reads counters from the AllocSvrs, because the stores
// know only an upper bound for each.
type exporting struct {
	*app.App
	list string
	file counters.Options
	keys keyMap
	all  bool
	// listed has the counters of the key list.
	listed map[terms.Key]bool

	client *client.Client
	csv    *counters.Writer
	rows   []counters.Row
	batch  []client.Key

	exported, missing int
	missingSamples    []string
}

// ExportCommand returns seqctl export.
func ExportCommand(a *app.App) *cobra.Command {
	ex := &exporting{App: a, file: counters.Options{KeysOnly: true}, listed: map[terms.Key]bool{}}
	c := &cobra.Command{
		Use:   "export [--keys FILE] [--all]",
		Short: "Write counters as CSV that import reads",
		Long: `Write the last issued numbers to standard output, as key,number CSV that import reads.
Stop the writers first, and import with the same --space or --db.

Without --keys, all uids of --space are exported, which needs the admin role. Names are
stored as fingerprints, so they need --keys: one key per line, or a table with
--key-column. A table with the header key,field lists fields of Redis hashes.
Keys that were never used are reported and left out. So are counters that the list
lacks, unless --all adds them: uids as such, and names by fingerprint. Counting them
needs the admin role too.`,
		Example: `  seqctl export > uids.csv
  seqctl --space chat export --keys conversations.txt > conversations.csv
  seqctl export --db 0 --keys hash-fields.csv > hashes.csv`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return ex.run(c) },
	}
	c.Flags().StringVar(&ex.list, "keys", "", `file that lists the keys to export ("-" is standard input)`)
	c.Flags().BoolVar(&ex.all, "all", false, "also export the counters that --keys does not list; names get a fingerprint and an upper bound")
	ex.file.DeclareKeyFlags(c.Flags())
	ex.keys.declare(c.Flags())
	return c
}

func (ex *exporting) run(c *cobra.Command) (err error) {
	ctx, fs := c.Context(), c.Flags()
	if err := ex.file.Check(); err != nil {
		return cli.Usage(err)
	}
	if fs.Changed("db") && fs.Changed("space") {
		return cli.Usagef("pass either --space or --db")
	}
	if ex.client, err = ex.Connect(ctx); err != nil {
		return err
	}
	defer ex.client.Close()
	if err := ex.keys.resolve(ctx, ex.App, fs, ex.client.Routes(), fs.Changed("db")); err != nil {
		return err
	}
	switch {
	case fs.Changed("keys"):
		if err = ex.addListed(c); err == nil {
			err = ex.addUnlisted(ctx)
		}
	case ex.all:
		ex.csv = counters.NewWriter(&ex.Out, false, true)
		err = ex.addUnlisted(ctx)
	case ex.keys.target.UIDs == nil:
		return cli.Usagef("space %s stores only fingerprints of its names: list the names with --keys FILE, or pass --all", ex.keys.target.Names.Name)
	default:
		err = ex.addUIDs(ctx)
	}
	if err == nil {
		err = ex.flush(ctx)
	}
	if err == nil && ex.exported > 0 && !ex.JSON() {
		err = ex.csv.Flush()
	}
	if err == nil {
		err = ex.Out.Sync()
	}
	if err != nil {
		return fmt.Errorf("the export is incomplete: %w", app.OneLine(err))
	}
	if ex.missing > 0 {
		warn(ex.App, "left out %d keys that have no counter, such as %s", ex.missing, strings.Join(ex.missingSamples, ", "))
	}
	if ex.exported == 0 {
		return errors.New("no counter was found: check --space and --db, and pass --key-column if the key list is a table")
	}
	for _, flag := range []string{"space", "db"} {
		if fs.Changed(flag) {
			fmt.Fprintf(ex.Err, "exported %d counters: import them with --%s %s\n", ex.exported, flag, fs.Lookup(flag).Value)
		}
	}
	return nil
}

func (ex *exporting) addListed(c *cobra.Command) error {
	in, err := openInput(c, ex.list)
	if err != nil {
		return err
	}
	defer in.Close()
	r, err := counters.NewReader(in, ex.file)
	if err != nil {
		return fmt.Errorf("%s: %w", inputName(ex.list), err)
	}
	ex.csv = counters.NewWriter(&ex.Out, r.HasFields(), ex.all)
	return r.Each(func(row counters.Row) error {
		key, id, err := ex.keys.key(row)
		if err == nil {
			ex.listed[id] = true
			return ex.add(c.Context(), row, key)
		}
		if isListHeader(row) {
			return nil
		}
		return fmt.Errorf("%s: line %d: %w", inputName(ex.list), row.Line, err)
	})
}

// isListHeader reports whether a row looks like the header of a key list, such as "id". The caller
// must first check that no real key has that name.
func isListHeader(row counters.Row) bool { return row.Line == 1 && counters.IsKeyHeader(row.Key) }

func (ex *exporting) addUIDs(ctx context.Context) error {
	space := ex.keys.target.UIDs.Name
	var uids []uint64
	others := 0
	floor, err := ex.eachStored(ctx, func(c backup.Counter) error {
		if c.Space.Name == space {
			uids = append(uids, c.Key.UID())
		} else {
			others++
		}
		return nil
	})
	if err != nil {
		return err
	}
	if others > 0 && !ex.keys.spaceGiven {
		warn(ex.App, "exporting space %s only: %d keys in other spaces need --space or --keys", space, others)
	}
	if floor > 0 {
		warn(ex.App, "after a restore, unlisted uids may have issued numbers up to %d: use --keys to include them", floor)
	}
	ex.csv = counters.NewWriter(&ex.Out, false, false)
	slices.Sort(uids)
	for _, uid := range uids {
		if err := ex.addUID(ctx, space, uid); err != nil {
			return err
		}
	}
	return nil
}

func (ex *exporting) addUID(ctx context.Context, space string, uid uint64) error {
	text := strconv.FormatUint(uid, 10)
	return ex.add(ctx, counters.Row{Key: text}, client.In(space, text))
}

func (ex *exporting) add(ctx context.Context, row counters.Row, key client.Key) error {
	if ex.rows, ex.batch = append(ex.rows, row), append(ex.batch, key); len(ex.batch) < advanceBatchSize {
		return nil
	}
	return ex.flush(ctx)
}

// flush writes whole rows, so that a failed export does not end in a truncated number.
func (ex *exporting) flush(ctx context.Context) error {
	if len(ex.batch) == 0 {
		return ctx.Err()
	}
	ctx, cancel := context.WithTimeout(ctx, max(advanceBatchTimeout, ex.Timeout))
	defer cancel()
	readings, err := ex.client.CurrentMany(ctx, ex.batch)
	if err != nil {
		return err
	}
	for i, row := range ex.rows {
		// Omit keys that were never used. Importing one as 0 would create it, and a later import
		// with --if-missing would skip it.
		if row.Number = readings[i].Current; row.Number > 0 || readings[i].Exists() {
			if err := ex.write(row); err != nil {
				return err
			}
		} else if row.Warning != nil {
			return fmt.Errorf("%s: line %d has no counter: %w", inputName(ex.list), row.Line, row.Warning)
		} else if row.Line > 0 && !isListHeader(row) {
			if ex.missing++; ex.missing <= sampleRows {
				ex.missingSamples = append(ex.missingSamples, rowName(row))
			}
		}
	}
	ex.rows, ex.batch = ex.rows[:0], ex.batch[:0]
	if ex.JSON() {
		return ex.Out.Err
	}
	return ex.csv.Flush()
}

func (ex *exporting) write(row counters.Row) error {
	ex.exported++
	if !ex.JSON() {
		return ex.csv.Write(row)
	}
	if !utf8.ValidString(row.Key) || !utf8.ValidString(row.Field) {
		return fmt.Errorf("JSON cannot represent the binary key %s: omit --output json", rowName(row))
	}
	j := exportJSON{Key: row.Key, Number: row.Number, Fingerprint: row.Fingerprint}
	if row.IsField {
		j.Field = &row.Field
	}
	ex.AsJSON(j)
	return nil
}
