package recovercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/recovery"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// plan surveys every copy that this node can see, and decides which to merge. interrupted is the bootstrap ID of an
// earlier attempt that has not been committed, or "".
func (r *Recovery) plan(ctx context.Context, survey *recovery.Survey, interrupted string) (*recovery.Plan, error) {
	if err := survey.AddNamed(ctx, r.backups); err != nil {
		return nil, err
	}
	q := recovery.Request{
		Cluster: r.store.Cluster, Recover: r.store.Set, Sections: r.store.Sections,
		Margin: terms.Seq(r.margin), Exclude: r.exclude, AllowLoginsOff: r.allowLoginsOff,
	}
	ownErr := r.addOwnData(ctx, survey, &q)
	for _, folder := range []string{r.store.BackupDir, r.store.BackupURL} {
		if folder == "" {
			continue
		}
		if err := survey.AddFolder(ctx, folder, recovery.Nearby); err != nil {
			return nil, err
		}
	}
	survey.ForgetResult(interrupted)
	survey.WarnOfUnmatched(r.store.Data, r.store.Set)
	if len(r.backups) == 0 && ownErr != nil {
		if !q.LacksBackup() || len(r.store.Directory) > 0 || survey.HasBackup() {
			return nil, fmt.Errorf("the data in %s cannot be recovered: %w: %s", r.store.Data, ownErr, r.adviseBackup(survey))
		}
		empty, err := r.emptyCluster()
		if err != nil {
			return nil, err
		}
		survey.Copies, q.ClusterID = append(survey.Copies, empty), empty.ID()
	}
	dialer, err := r.dialer()
	if err != nil {
		return nil, err
	}
	r.others.dialer, r.others.directory = dialer, r.store.Directory
	q.Survivors = func(base *recovery.Copy, all []*recovery.Copy) []*state.Meta { return r.others.ask(ctx, base, all) }
	p, err := recovery.Prepare(ctx, survey, q, r.store.Data)
	if _, silent := errors.AsType[*recovery.SilentError](err); silent && r.others.wantLogin.Load() {
		err = errors.New("another Set wants a login that this data lacks, so it cannot say who owns the keys: nothing was changed: " +
			"add a later backup of any Set to the folder of backups")
	}
	if err == nil && r.others.wantLogin.Load() && len(p.Settings().Users.List) == 0 && !r.allowLoginsOff {
		err = fmt.Errorf("logins will be off, so that anybody who reaches a node is served: %s has no users, although another Set "+
			"wants a login: nothing was changed: add a later backup of any Set to its folder, or pass --allow-logins-off", p.Base.Name)
	}
	return p, err
}

// emptyCluster returns the data that the settings would give a new cluster.
func (r *Recovery) emptyCluster() (*recovery.Copy, error) {
	c, st := r.store, state.New(state.NewMapKeys())
	g := state.Genesis{Cluster: c.Cluster, ClusterID: c.ClusterID, Set: c.Set, Sections: c.Sections, Spaces: c.SpaceList, Lease: c.LeaseTTL}
	for _, command := range storesvr.NewClusterCommands(g, c.InitialAdmin) {
		if rep := st.Apply(st.Applied+1, command); rep.Refusal != state.OK {
			return nil, fmt.Errorf("the settings do not make a cluster: %v: %s", rep.Refusal, rep.Detail)
		}
	}
	return recovery.EmptyCopy(&st.Meta, c.Set, c.Sections), nil
}

// adviseBackup names all flags that a recovery without the node's own data needs, so that the next attempt succeeds.
// They come last, where they are easy to copy.
func (r *Recovery) adviseBackup(survey *recovery.Survey) string {
	flags := "--backup " + shell.Quote(cmp.Or(r.store.BackupURL, r.store.BackupDir, "FILE"))
	if slices.ContainsFunc(survey.Copies, func(c *recovery.Copy) bool { return c.Name == r.store.Data && c.Err != nil }) {
		flags += " " + recovery.Flag(r.store.Data)
	}
	return "if no copy is left, follow " + status.NoBackupRunbook + "; otherwise use another node, or the newest backups, as in " + flags
}

// workingCopy matches the directory in which a store's files are read.
var workingCopy = regexp.MustCompile(`/\.backup-\d+`)

// describeDamage words a store's error for an operator who is already following its remedy.
func describeDamage(err error) error {
	return errors.New(workingCopy.ReplaceAllString(strings.ReplaceAll(err.Error(), ": "+format.RemedyWipe, ""), ""))
}

// addOwnData adds the node's data directory to the survey, and its cluster ID to q. It returns an error if
// a recovery needs another copy besides.
func (r *Recovery) addOwnData(ctx context.Context, survey *recovery.Survey, q *recovery.Request) error {
	dir := r.store.Data
	if survey.Excludes(dir) {
		return errors.New("it is excluded")
	}
	if !hasStoreFiles(dir) {
		return errors.New("there is none")
	}
	path := filepath.Join(dir, salvageFile)
	err := backup.File(path, func(w io.Writer) error { return backup.WriteFromDir(w, dir, dir) })
	if missing, ok := errors.AsType[*format.MissingError](err); ok && missing.Path == dir {
		return describeDamage(err) // The node has run, but has never received any data.
	}
	var own *recovery.Copy
	if err == nil {
		own, err = recovery.ReadNamed(ctx, path, survey.Notes)
	}
	if err == nil && (own.Set != q.Recover || own.Meta.Genesis.Cluster != q.Cluster) {
		err = fmt.Errorf("it is from Set %s of %s, but this node is configured for Set %s of %s", own.Set, own.Whose(), q.Recover, q.Cluster)
	}
	if err != nil {
		err = describeDamage(err)
		survey.Copies = append(survey.Copies, &recovery.Copy{Name: dir, Err: err})
		return err
	}
	own.Name, own.Origin = dir, recovery.OwnData
	survey.Copies = append(survey.Copies, own)
	if !own.HasServed() {
		return errors.New("it was bootstrapped empty")
	}
	q.ClusterID = own.ID()
	return nil
}

func hasStoreFiles(dir string) bool {
	for _, name := range []string{format.IdentityFile, format.StateFile, format.RaftFile, format.WALFile} {
		if _, err := os.Lstat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
