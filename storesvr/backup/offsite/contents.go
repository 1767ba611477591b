package offsite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// headsPerRound bounds how long a large folder delays an upload.
const headsPerRound = 100

var errObstructed = errors.New("needs attention before a restore")

// Data says whose data a store or a backup has, and how far that has got. It is zero without data.
type Data struct {
	cluster, clusterID, set string
	progress                status.Progress
	recovery                state.Recovery
	open, directory         bool
}

// DataOf describes the data with the given metadata and Raft index.
func DataOf(m *state.Meta, applied uint64) Data {
	g := &m.Genesis
	return Data{
		cluster: g.Cluster, clusterID: g.ClusterID, set: g.Set, recovery: m.Recovery,
		progress: status.ProgressOf(g.ClusterID, g.BootstrapID, m.Untouched, applied),
		open:     g.ClusterID != "" && m.Closed == "", directory: m.Directory != nil,
	}
}

// object is a backup in the bucket. Its Data is zero if it is archived or damaged.
type object struct {
	Data
	name   string
	made   time.Time
	damage error
	// inherited is true if the object was there before this process uploaded anything.
	inherited bool
}

func (o *object) sameSet(d Data) bool {
	return o.clusterID != "" && o.clusterID == d.clusterID && o.set == d.set
}

func (o *object) aheadOf(d Data) bool { return o.sameSet(d) && o.progress.NewerThan(d.progress) }

// contents is what the heads of the folder's backups say. Only refresh changes it.
type contents struct {
	// objects is sorted, newest first. The slice is never changed in place.
	objects      atomic.Pointer[[]*object]
	firstListing map[string]bool
	// incomplete is true if heads are left for the next round.
	incomplete bool
}

func (c *contents) all() []*object {
	if objects := c.objects.Load(); objects != nil {
		return *objects
	}
	return nil
}

// refresh reads the heads of the listed backups that it does not know yet.
func (c *contents) refresh(ctx context.Context, folder *bucket.Folder, listed []string) (failure error) {
	if c.firstListing == nil {
		c.firstListing = map[string]bool{}
		for _, name := range listed {
			c.firstListing[name] = true
		}
	}
	known := map[string]*object{}
	for _, o := range c.all() {
		if o.damage == nil { // A damaged one may have been replaced.
			known[o.name] = o
		}
	}
	names := slices.DeleteFunc(slices.Clone(listed), func(name string) bool { return !strings.HasSuffix(name, backup.Suffix) || name[0] == '.' })
	slices.SortFunc(names, func(a, b string) int { return backup.TimeIn(b).Compare(backup.TimeIn(a)) })
	var objects []*object
	unknown := 0
	for _, name := range names {
		if o := known[name]; o != nil {
			objects = append(objects, o)
			continue
		}
		if unknown++; unknown > headsPerRound || failure != nil && !bucket.IsDenied(failure) {
			continue
		}
		o := &object{name: name, inherited: c.firstListing[name]}
		if err := o.readHead(ctx, folder); err == nil {
			objects = append(objects, o)
		} else if !errors.Is(err, fs.ErrNotExist) { // Its store may have deleted it since the listing.
			failure = fmt.Errorf("read %s: %w", name, err)
		}
	}
	c.incomplete = unknown > headsPerRound
	c.objects.Store(&objects)
	return failure
}

func (o *object) readHead(ctx context.Context, folder *bucket.Folder) error {
	r, err := folder.Peek(ctx, o.name)
	if errors.Is(err, bucket.ErrArchived) {
		return nil
	}
	if err != nil {
		return err
	}
	defer r.Close()
	s, applied, err := backup.ReadHead(r)
	if errors.Is(err, backup.ErrNotOne) {
		o.damage = err
		return nil
	}
	if err == nil {
		o.Data, o.made = DataOf(s.Meta, applied), s.Made
	}
	return err
}

// continuedBy returns the names of the Set's backups that are not ahead of the given data.
func (c *contents) continuedBy(own Data) (names []string) {
	for _, o := range c.all() {
		if o.sameSet(own) && !o.aheadOf(own) {
			names = append(names, o.name)
		}
	}
	return names
}

// obstacle says why a restore from the folder would refuse, or could take the wrong settings.
func (c *contents) obstacle(own Data) error {
	if !own.open {
		return nil
	}
	for _, o := range c.all() {
		switch {
		case o.damage != nil:
			return fmt.Errorf("%w: %s is %w: replace or delete it", errObstructed, o.name, o.damage)
		case o.sameSet(own) && status.Supersedes(o.progress.BootstrapID, own.progress.BootstrapID):
			return fmt.Errorf("%w: %s is from a recovery of this Set on other machines: if that was a rehearsal, "+
				"give it its own folder, and move its files there", errObstructed, o.name)
		// A Set that was added after a restore does not know the ancestors, so only the first one judges.
		case own.directory && o.clusterID != "" && o.clusterID != own.clusterID && !status.Replaced(own.recovery.Ancestors, o.clusterID, o.made):
			return fmt.Errorf("%w: %s is from another cluster, %s with the ID %s: give each cluster its own folder, "+
				"and move its files there, after taking any out of backup_dir", errObstructed, o.name, o.cluster, o.clusterID)
		}
	}
	return nil
}

// NewerThan returns the name of a backup which shows that the stores have lost data, or "". Only backups
// that were in the bucket at its first listing count, and only until the next restore or reopen.
//
// elected is the leader's data at the start of its term. This store's backups are compared with that,
// because an earlier process made them, and the log may have grown past them since. Those of other
// stores are compared with the result of current, which must include every committed entry.
func (u *Uploader) NewerThan(elected Data, current func() Data) string {
	objects := u.contents.all() // before current, which then includes whatever these were made from
	now := current()
	if !now.open {
		return ""
	}
	for _, o := range objects {
		_, own := u.policy.Time(o.name)
		ahead := o.aheadOf(now) || own && o.aheadOf(elected) && now.progress.Floor == elected.progress.Floor
		settled := slices.ContainsFunc(now.recovery.Restores, func(ms int64) bool { return ms > o.made.UnixMilli() })
		if o.inherited && ahead && !settled && !o.isRehearsal(now, objects) {
			return o.name
		}
	}
	return ""
}

// isRehearsal reports whether the object stems from a recovery that the given data has outlived.
func (o *object) isRehearsal(own Data, all []*object) bool {
	if o.progress.BootstrapID == own.progress.BootstrapID || len(o.recovery.Restores) == 0 {
		return false
	}
	return slices.ContainsFunc(all, func(later *object) bool {
		return later.progress.BootstrapID == own.progress.BootstrapID && later.made.UnixMilli() > slices.Max(o.recovery.Restores)
	})
}
