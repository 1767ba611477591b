package fromtable

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
)

// Check prints the tallies of the tables, and refuses the likely slips. The other spaces get the given margin.
// The Set may have issued numbers after each of the restores in served.
func (f *Files) Check(out io.Writer, margin terms.Seq, served []recovery.Restore) error {
	var doubtful uint64
	var tooOld, tooHigh error
	for _, file := range f.files {
		file.printPlan(out)
		tooOld = cmp.Or(tooOld, file.checkDate(served))
		t := file.table.Tally
		// A wrong column would move the counters for good.
		if t.Excess > margin {
			tooHigh = cmp.Or(tooHigh, fmt.Errorf("%s has the number %d, which is further above the backup than any key "+
				"is assumed to have grown: check that the column has sequence numbers, and not IDs or times; "+
				"if it does, pass --margin %d", file.path, t.ExcessAt, t.Excess))
		}
		doubtful += t.Absent + t.Behind
	}
	if tooOld != nil {
		return fmt.Errorf("%w, so its keys may have been used since: nothing was changed: export the counters again, "+
			"or leave out --counters to get the margin", tooOld)
	}
	if tooHigh != nil {
		return unchanged(tooHigh)
	}
	if doubtful > 0 && f.accept != doubtful {
		return f.refusal(doubtful)
	}
	if len(f.files) > 0 {
		fmt.Fprintln(out, "assuming that all writers were stopped before the export: every number above both the file "+
			"and the backup is issued again")
	}
	return nil
}

func date(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func (f *file) printPlan(out io.Writer) {
	t, exported := f.table.Tally, f.table.Exported
	fmt.Fprintf(out, "space %s continues from %s, without a margin: %d keys are new, %d ahead of the backup, "+
		"%d unchanged, %d behind, and %d absent from the file\n", f.space, f.path, t.New, t.Ahead, t.Unchanged, t.Behind, t.Absent)
	fmt.Fprintf(out, "  the file is dated %s\n", date(exported))
	if t.Elsewhere > 0 {
		fmt.Fprintf(out, "  skipping %d rows of keys that other Sets serve\n", t.Elsewhere)
	}
}

// checkDate refuses a file that was written before the space last issued numbers, as far as the dates tell.
func (f *file) checkDate(served []recovery.Restore) error {
	t := &f.table
	if t.Witnessed {
		return nil
	}
	for _, e := range served {
		if slices.Contains(e.Exports, t.Exported.UnixNano()) {
			return fmt.Errorf("%s has served the restore of %s", f.path, date(e.At))
		}
		if e.At.Sub(t.Exported) > recovery.FileTimeTick {
			return fmt.Errorf("%s is older than the restore of %s", f.path, date(e.At))
		}
	}
	if t.DataAsOf.Sub(t.Exported) >= time.Second { // The dates would otherwise look equal.
		return fmt.Errorf("%s is older than the data of %s", f.path, date(t.DataAsOf))
	}
	return nil
}

// refusal explains the keys that are absent or behind.
func (f *Files) refusal(doubtful uint64) error {
	var problems []string
	remedy := fmt.Sprintf("export the counters again; if those keys only took numbers that were never stored, "+
		"pass --accept %d, and they continue from the backup", doubtful)
	for _, file := range f.files {
		t := &file.table
		if t.Tally.Absent > 0 {
			problems = append(problems, fmt.Sprintf("%s lacks %d keys that have issued numbers (%s), so it may be "+
				"truncated, filtered or from another space; they may also be the keys of ID generators, which repeat IDs "+
				"without a margin", file.path, t.Tally.Absent, file.describe(t.Absent, false)))
		}
		if t.Tally.Behind == 0 {
			continue
		}
		cause := "so it may be an old export, or one from a lagging replica"
		if t.Outdated { // Abandoned numbers do not explain this, so --accept would be wrong advice.
			cause = fmt.Sprintf("counting those that may have been used between its date, %s, and that of the data, %s",
				date(t.Exported), date(t.DataAsOf))
			remedy = "export the counters again, or leave out --counters to get the margin"
		}
		problems = append(problems, fmt.Sprintf("%s is behind the backup for %d keys (%s), %s",
			file.path, t.Tally.Behind, file.describe(t.Behind, true), cause))
	}
	return fmt.Errorf("%s: nothing was changed: %s", strings.Join(problems, "; "), remedy)
}

// describe lists keys with their numbers in the file and in the backup.
func (f *file) describe(examples []recovery.Example, listed bool) string {
	var names map[terms.Key]string
	if listed && f.table.Space.Kind == terms.KindName {
		names = f.namesOf(examples)
	}
	var texts []string
	for _, e := range examples {
		// The stores know only the hash of a name. This is its form in seqctl export --all.
		name := cmp.Or(names[e.Key], fmt.Sprintf("fingerprint %x@%s", e.Key.Hash(), f.space))
		if f.table.Space.Kind == terms.KindUID {
			name = fmt.Sprint("uid ", e.Key.UID())
		}
		inFile, inBackup := "no row", fmt.Sprint(e.InCopies)
		if listed {
			inFile = fmt.Sprint(e.InTable)
		}
		if e.Reserved > 0 {
			inBackup += fmt.Sprint(" to ", e.Reserved)
		}
		texts = append(texts, fmt.Sprintf("%s has %s in the file and %s in the backup", name, inFile, inBackup))
	}
	return strings.Join(texts, "; ")
}

// namesOf reads the file again for the names of a few keys, because the sorted rows have only hashes. If that
// fails, the result lacks some names.
func (f *file) namesOf(examples []recovery.Example) map[terms.Key]string {
	names, missing := map[terms.Key]string{}, map[terms.Key]bool{}
	for _, e := range examples {
		missing[e.Key] = true
	}
	r, err := counters.NewReader(io.NewSectionReader(f.in, 0, f.size), f.options)
	if err != nil {
		return names
	}
	_ = r.Each(func(row counters.Row) error {
		if key, err := f.keyOf(r, &row); err == nil && missing[key] && row.Fingerprint == "" {
			if names[key] = strconv.Quote(row.Key); row.IsField {
				names[key] += " field " + strconv.Quote(row.Field)
			}
			delete(missing, key)
		}
		if len(missing) == 0 {
			return errors.New("all names are found")
		}
		return nil
	})
	return names
}
