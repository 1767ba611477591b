// Package offsite copies a store's backups from its backup directory to a bucket.
//
// The store never waits for an upload, so a slow or unreachable bucket delays neither serving nor the local
// backups. Only a Set whose stores have all restarted waits, for the first listing.
package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/backup"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

const (
	// dirPoll is the interval at which the Uploader checks the backup directory for new backups.
	dirPoll = time.Second
	// bucketPoll is the time between two listings of the bucket while there is no new backup. The listings reveal an
	// unreachable bucket or a deleted object.
	bucketPoll = time.Minute
	// retryAfter replaces bucketPoll after a round that failed or could not finish its work.
	retryAfter = 5 * time.Second
	// firstRetry replaces retryAfter until the first listing, for which a Set that has restarted waits.
	firstRetry = time.Second
)

// Uploader uploads a store's new backups to a folder of a bucket, and deletes the expired ones there. A store without
// a bucket has a nil Uploader, which reports no failure and no backup.
type Uploader struct {
	dir    string
	folder *bucket.Folder
	policy backup.Retention
	log    *zap.Logger

	// failure describes the error of the latest round, and is nil if that round succeeded.
	failure  atomic.Pointer[string]
	failures atomic.Uint64
	// newest is the time of this store's newest backup in the bucket, in Unix ms.
	newest   atomic.Int64
	contents contents
	// listed is set once contents has the folder's newest backups.
	listed atomic.Bool
	// keepsAll ensures that the bucket's refusal to delete old backups is logged only once.
	keepsAll sync.Once
}

// New returns an Uploader, or nil if url is empty. It makes no request.
func New(dir, url string, policy backup.Retention, log *zap.Logger) (*Uploader, error) {
	if url == "" {
		return nil, nil
	}
	parsed, err := bucket.Parse(url)
	if err != nil {
		return nil, fmt.Errorf("backup URL: %w", err)
	}
	folder, err := bucket.Open(parsed)
	return &Uploader{dir: dir, folder: folder, policy: policy, log: log}, err
}

// Failure says why a restore of the Set from the bucket could fail or miss the newest data. It returns "" if the
// latest round found no problem.
func (u *Uploader) Failure() string {
	if u == nil {
		return ""
	}
	if failure := u.failure.Load(); failure != nil {
		return *failure
	}
	return ""
}

// Unlisted says why NewerThan cannot tell yet whether the bucket has a newer backup. It returns "" once it can.
func (u *Uploader) Unlisted() string {
	if u.listed.Load() {
		return ""
	}
	return fmt.Sprintf("all stores have restarted, so the Set serves only once its bucket has shown that their data is current (%.700s): "+
		"make the bucket readable or, if no disk was rolled back, start the stores without backup_url", cmp.Or(u.Failure(), "it has not answered yet"))
}

// Failures returns how many rounds have failed since the process started.
func (u *Uploader) Failures() uint64 {
	if u == nil {
		return 0
	}
	return u.failures.Load()
}

// Newest returns the folder's URL, and the time of this store's newest backup in it, if one is known.
func (u *Uploader) Newest() (url string, made time.Time) {
	if u == nil {
		return "", made
	}
	if ms := u.newest.Load(); ms != 0 {
		made = time.UnixMilli(ms)
	}
	return u.folder.URL.String(), made
}

// Run keeps the bucket up to date until ctx ends. It works in rounds, each of which lists the bucket, uploads the
// missing backups and deletes the expired ones. A round starts when the list of local backups changes, and otherwise
// after bucketPoll or retryAfter. The function own describes the data that the store has at that moment.
func (u *Uploader) Run(ctx context.Context, own func() Data) {
	defer u.folder.Close()
	var synced []string
	var due time.Time
	for pause := time.Duration(0); notify.Pause(ctx, pause); pause = dirPoll {
		local := u.policy.Files(u.dir)
		if slices.Equal(local, synced) && time.Now().Before(due) {
			continue
		}
		// A store that has no data yet cannot tell which objects belong to its Set, so it repeats the round soon.
		withoutData := own().clusterID == ""
		err := u.sync(ctx, local, own)
		if ctx.Err() != nil {
			return
		}
		synced, due = local, time.Now().Add(bucketPoll)
		if withoutData || u.contents.incomplete {
			due = time.Now().Add(retryAfter)
		}
		if err == nil {
			u.failure.Store(nil)
			continue
		}
		due = time.Now().Add(retryAfter)
		if !u.listed.Load() {
			due = time.Now().Add(firstRetry)
		}
		u.failures.Add(1)
		failure := fmt.Sprintf("the bucket %s is not up to date: %v", u.folder.URL.Plain(), err)
		if errors.Is(err, errObstructed) {
			failure = fmt.Sprintf("the bucket %s %v", u.folder.URL.Plain(), err)
		}
		if u.failure.Swap(&failure) == nil {
			u.log.Error("the bucket may not restore this Set; retrying", zap.Stringer("url", u.folder.URL), zap.Error(err))
		}
	}
}

// sync runs one round. It uploads the local backups that the bucket lacks, newest first. It deletes expired backups
// only after all uploads have succeeded, so that the bucket never loses a backup before it has the replacement.
func (u *Uploader) sync(ctx context.Context, local []string, own func() Data) error {
	remote, err := u.folder.List(ctx)
	if err != nil {
		return err
	}
	// If some object's metadata cannot be read, the uploads still go ahead, and the error is returned at the end.
	unread := u.contents.refresh(ctx, u.folder, remote)
	if unread == nil || bucket.IsDenied(unread) { // Waiting would not lift a denial, which the round reports.
		u.listed.Store(true)
	}
	data := own()
	// An object can expire only if it is a backup of this Set that is not ahead of the store's data. Its name does
	// not prove that, because another cluster can use the same names.
	continued := u.contents.continuedBy(data)
	defer func() { u.noteNewest(continued) }()
	missing := slices.DeleteFunc(slices.Clone(local), func(name string) bool { return slices.Contains(remote, name) })
	expired := u.policy.Expired(slices.Concat(continued, missing), u.policy.Name(time.Now()))
	for _, name := range slices.Backward(missing) {
		if slices.Contains(expired, name) {
			continue
		}
		// The store deletes a local backup only after it has written a newer one. If the file has vanished, the next
		// round uploads the newer backup. The bucket's problems are still reported, or Run would clear them.
		if err := u.upload(ctx, name); errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(unread, u.contents.obstacle(data))
		} else if err != nil {
			return fmt.Errorf("upload %s: %w", name, err)
		}
		continued = append(continued, name)
	}
	// If the store has no backup of its own, or its Set is closed, the bucket may have the only good copies. Nothing
	// is deleted then.
	if len(local) > 0 && data.open {
		err = u.remove(ctx, slices.DeleteFunc(expired, func(name string) bool { return slices.Contains(missing, name) }))
	}
	return cmp.Or(unread, u.contents.obstacle(data), err)
}

// noteNewest records the time of the newest of the named objects that this store has written.
func (u *Uploader) noteNewest(names []string) {
	var newest int64
	for _, name := range names {
		if made, own := u.policy.Time(name); own {
			newest = max(newest, made.UnixMilli())
		}
	}
	u.newest.Store(newest)
}

// remove deletes the named objects. If the bucket denies that, remove stops without an error, because operators often
// withhold the right to delete in order to protect their backups.
func (u *Uploader) remove(ctx context.Context, names []string) error {
	for _, name := range names {
		if err := u.folder.Remove(ctx, name); bucket.IsDenied(err) {
			u.keepsAll.Do(func() {
				u.log.Info("old backups stay in the bucket, because deleting is denied; expire them with a lifecycle rule")
			})
			return nil
		} else if err != nil {
			return fmt.Errorf("delete %s: %w", name, err)
		}
	}
	return nil
}

func (u *Uploader) upload(ctx context.Context, name string) error {
	f, err := os.Open(filepath.Join(u.dir, name))
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	r := &progress{File: f, log: u.log.With(zap.String("file", name), zap.Int64("size", info.Size())), logged: time.Now()}
	if err := u.folder.Put(ctx, name, r, info.Size()); err != nil {
		return err
	}
	u.log.Info("backup uploaded", zap.Stringer("url", u.folder.URL.Join(name)))
	return nil
}
