// Package fromtable implements the flag --counters of recover, which continues a
// space from the application's own last numbers instead of adding the restore margin.
//
// A wrong file makes numbers repeat. Each file is therefore read in full, and compared with the copies,
// before anything changes.
package fromtable

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Help is the part of a command's help that describes the flags.
const Help = `With --counters SPACE=FILE, that space gets no margin. The file has each key's last stored
number, as for seqctl import, whose flags for the format apply too. Each key continues
right after the greater of that number and the backup's, and a new key starts at 1. In an
ordinary space, a key also skips what it had reserved in the backup. Higher numbers are
issued again, so stop all writers and the lost Set's nodes before you export the file.
Pass --key-format text for CSV, or escaped for the output of mysql -B.`

// Files holds the flags, and then the contents of the files.
type Files struct {
	flags   []string
	accept  uint64
	options counters.Options
	// formatFlags has the flags of options.
	formatFlags pflag.FlagSet
	files       []*file
}

// Declare adds the flags to a command.
func (f *Files) Declare(fs *pflag.FlagSet) {
	fs.StringArrayVar(&f.flags, "counters", nil,
		"continue a space from the last numbers in a file, without a margin: `SPACE=FILE`; can be repeated")
	fs.Uint64Var(&f.accept, "accept", 0,
		"with --counters: go on although exactly `N` keys are absent from the files, or behind the backup")
	f.options.DeclareKeyFlags(&f.formatFlags)
	f.options.DeclareNumberFlags(&f.formatFlags)
	f.formatFlags.VisitAll(func(flag *pflag.Flag) { flag.Hidden = flag.Name != "key-format" })
	fs.AddFlagSet(&f.formatFlags)
}

// Open checks the flags, and opens the files. The caller must call Close, even after an error.
func (f *Files) Open() (err error) {
	if len(f.flags) == 0 {
		f.formatFlags.VisitAll(func(flag *pflag.Flag) {
			if flag.Changed {
				err = cli.Usagef("--%s applies only to the files of --counters", flag.Name)
			}
		})
		if f.accept > 0 {
			return cli.Usagef("--accept applies only to the files of --counters")
		}
		return err
	}
	if err := f.options.Check(); err != nil {
		return cli.Usage(err)
	}
	for _, flag := range f.flags {
		space, path, _ := strings.Cut(flag, "=")
		if space == "" || path == "" {
			return cli.Usagef("--counters %q: want SPACE=FILE, such as chat=last.csv", flag)
		}
		if f.has(space) {
			return cli.Usagef("--counters names space %s twice: put all its rows into one file", space)
		}
		opened, err := openFile(space, path)
		if err != nil {
			return unchanged(err)
		}
		f.files = append(f.files, opened)
	}
	return nil
}

// Close closes the files, and removes their sorted copies.
func (f *Files) Close() {
	for _, file := range f.files {
		file.close()
	}
	f.files = nil
}

// SpaceIDs returns the spaces that have a file, once the files are read.
func (f *Files) SpaceIDs() (ids []terms.SpaceID) {
	for _, file := range f.files {
		ids = append(ids, file.table.Space.ID)
	}
	return ids
}

// Offer names the spaces that are about to get a margin although they could continue from a file.
func (f *Files) Offer(out io.Writer, settings *state.Meta) {
	var names []string
	for _, space := range settings.Spaces() {
		if !f.has(space.Name) && checkSpace(space, settings) == nil {
			names = append(names, space.Name)
		}
	}
	if len(names) > 0 {
		fmt.Fprintf(out, "the margin applies to %s: %s: see %s\n", brief.Names(names), status.CountersAdvice,
			`"Continue from the message table" in docs/operate/recovery.md`)
	}
}

// has reports whether a space has a file.
func (f *Files) has(space string) bool {
	return slices.ContainsFunc(f.files, func(file *file) bool { return file.space == space })
}

// Read validates and sorts the rows, in temporary files under scratch.
// The settings are those with which the Set is recovered.
func (f *Files) Read(ctx context.Context, out io.Writer, settings *state.Meta, scratch string) error {
	for _, file := range f.files {
		space, err := findSpace(settings, file.space)
		if err != nil {
			return unchanged(fmt.Errorf("--counters %s: %w", file.space, err))
		}
		file.table.Space = space
	}
	for _, file := range f.files {
		if err := file.read(ctx, out, f.options, scratch); err != nil {
			return unchanged(fmt.Errorf("%s: %w", file.path, err))
		}
	}
	return nil
}

func findSpace(settings *state.Meta, name string) (terms.Space, error) {
	spaces := settings.Spaces()
	space, ok := terms.SpaceNamed(spaces, name)
	if !ok {
		return terms.Space{}, fmt.Errorf("the data has no such space, but only %s", strings.Join(terms.LiveNames(spaces), ", "))
	}
	return space, checkSpace(space, settings)
}

// checkSpace returns the reason why a space cannot continue from a file, if there is one.
func checkSpace(space terms.Space, settings *state.Meta) error {
	// A generator learns of a restore from the gap at the start of its keys.
	const generators = "and they would repeat IDs without a margin: recover it without a file"
	switch cutover := settings.Users.Cutover; {
	case space.Dropped:
		return fmt.Errorf("space %s is dropped", space.Name)
	case space.Name == terms.GeneratorSpace:
		return fmt.Errorf("the ID generators count in space %s, %s", space.Name, generators)
	case space.Workers != terms.Workers{}:
		return fmt.Errorf("space %s has Snowflake workers, %s", space.Name, generators)
	case cutover != nil && cutover.Names == space.Name:
		return fmt.Errorf("space %s is part of a cutover from Redis: recover it without a file", space.Name)
	}
	return nil
}

// Tables returns the contents of the files, once they are read.
func (f *Files) Tables() (tables []*recovery.Table) {
	for _, file := range f.files {
		tables = append(tables, &file.table)
	}
	return tables
}

// Exception returns the clause that a description of the margin needs, or "" without files.
func (f *Files) Exception() string {
	if len(f.files) == 0 {
		return ""
	}
	var names []string
	for _, file := range f.files {
		names = append(names, file.space)
	}
	return ", except in " + strings.Join(names, " and ") + ", which --counters continues"
}

func unchanged(err error) error { return fmt.Errorf("%w: nothing was changed", err) }

// Exports returns the value of backup.Recovered.Exports.
func (f *Files) Exports() (times []int64) {
	for _, file := range f.files {
		times = append(times, file.table.Exported.UnixNano())
	}
	return times
}
