package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"github.com/seqsvr/seqsvr/cmd/internal/copies"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/files"
)

// gatherCopies returns every copy of the Set's data that this node can see. The first has the most
// current settings.
func (r *recovery) gatherCopies(ctx context.Context, out io.Writer) ([]*copies.Copy, error) {
	list := &copies.List{Cluster: r.Store.Cluster, Set: r.Store.Set, Exclude: r.exclude, Notes: out}
	var err error
	if r.backups, err = copies.Expand(ctx, r.backups, r.Store.Set, r.exclude); err != nil {
		return nil, err
	}
	for _, name := range r.backups {
		c, err := copies.ReadNamed(ctx, name)
		if err != nil {
			return nil, err
		}
		if err := list.Add(c); err != nil {
			return nil, err
		}
	}
	given := list.Copies
	ownErr := r.addOwnData(ctx, list)
	if r.Store.BackupDir != "" {
		list.Search(ctx, copies.Dir(r.Store.BackupDir))
	}
	if r.Store.BackupURL != "" {
		place, err := copies.Bucket(r.Store.BackupURL)
		if err != nil {
			return nil, err
		}
		list.Search(ctx, place)
	}
	if len(given) == 0 && ownErr != nil {
		remedy := "use another node, or pass the newest backup with --backup"
		if n := len(list.Copies); n > 0 {
			remedy += ", such as " + list.Copies[n-1].Name
		}
		return nil, fmt.Errorf("the data in %s cannot be recovered: %w: %s", r.Store.Data, ownErr, remedy)
	}
	for _, c := range given {
		list.SearchBeside(ctx, c)
	}
	if err := list.Refusal(); err != nil {
		return nil, err
	}
	named := list.Copies[0]
	copies.BySettings(list.Copies, named)
	announceSettings(out, list.Copies, named)
	return list.Copies, nil
}

// addOwnData adds the node's data directory to the list. It returns an error if a recovery needs
// another copy besides.
func (r *recovery) addOwnData(ctx context.Context, list *copies.List) error {
	dir := r.Store.Data
	if list.Excludes(dir) {
		return errors.New("it is excluded")
	}
	if !hasStoreFiles(dir) {
		return errors.New("there is none")
	}
	path := filepath.Join(dir, salvageFile)
	err := backup.File(path, func(w io.Writer) error { return backup.WriteFromDir(w, dir, dir) })
	if missing := (*files.MissingError)(nil); errors.As(err, &missing) && missing.Path == dir {
		return err // The node has run, but has never received any data.
	}
	var own *copies.Copy
	if err == nil {
		own, err = copies.Read(ctx, copies.Dir(dir), path)
	}
	if err == nil {
		own.Name = dir
		err = list.Add(own)
	}
	if err != nil {
		list.AddUnreadable(dir, err)
		return err
	}
	if status.AwaitsRestore(own.Meta.Closed) {
		return errors.New("it was bootstrapped empty")
	}
	return nil
}

func hasStoreFiles(dir string) bool {
	for _, name := range []string{files.IdentityFile, files.StateFile, files.RaftFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}

// announceSettings tells the operator about settings that the recovery does not keep.
func announceSettings(out io.Writer, all []*copies.Copy, named *copies.Copy) {
	first := all[0]
	if first != named {
		fmt.Fprintf(out, "taking the spaces, key ranges and users from %s, which is newer than %s\n", first.Name, named.Name)
		if !reflect.DeepEqual(first.Meta.Users.List, named.Meta.Users.List) {
			fmt.Fprintln(out, "warning: the two have different users: check seqctl user list afterwards")
		}
	}
	for _, c := range all {
		if !c.Progress().Related(first.Progress()) && c.AsOf().After(first.AsOf()) && !status.AwaitsRestore(c.Meta.Closed) {
			fmt.Fprintf(out, "warning: %s is newer, but from another bootstrap (cluster ID %s, not %s): only its counters are used; "+
				"to keep its settings too, pass it as the first --backup\n", c.Name, c.Meta.Genesis.ClusterID, first.Meta.Genesis.ClusterID)
			return
		}
	}
}

// merge writes each key's maximum to mergedFile.
func (r *recovery) merge(ctx context.Context, out io.Writer, all []*copies.Copy) (merged *copies.Merged, err error) {
	if err := backup.File(filepath.Join(r.Store.Data, mergedFile), func(w io.Writer) error {
		// A rebuild skips the header line.
		if _, err := fmt.Fprintln(w, "merged copies"); err != nil {
			return err
		}
		merged, err = copies.Merge(ctx, w, all)
		return err
	}); err != nil {
		return nil, fmt.Errorf("merge the copies: %w: nothing was changed", err)
	}
	for i, c := range all {
		if space := merged.Shares[i].ForeignSpace; space != "" {
			return nil, fmt.Errorf("%s has counters in space %s, which %s lacks or defines differently: nothing was changed: repeat the command "+
				"with %s, and load that copy with seqctl restore --close before writers return", c.Name, space, all[0].Name, copies.Flag(c.Name))
		}
	}
	fmt.Fprintf(out, "taking each key's maximum; copies read: %d\n", len(all))
	for i, c := range all {
		if merged.Shares[i].Leads {
			fmt.Fprintf(out, "using counters of %s, as of %s\n", c.Name, c.AsOf().Format(time.RFC3339))
		}
	}
	return merged, nil
}

// dataAge returns the time since which a counter may have grown unseen, and the peak rate until then.
// That is the time of the most current copy, or of an earlier one whose history it does not continue.
// The time is zero if no copy has a date.
func dataAge(all []*copies.Copy, merged *copies.Merged) (since time.Time, peak uint64) {
	for i, c := range all {
		if !c.Dated() || !since.IsZero() && !merged.Shares[i].Leads {
			continue
		}
		if since.IsZero() || c.AsOf().Before(since) {
			since = c.AsOf()
		}
		peak = max(peak, c.PeakRate())
	}
	return since, peak
}
