// Package offsite copies a store's backups from its backup directory to a bucket.
//
// The store never waits for it, so a slow or unreachable bucket delays neither serving nor the local
// backups.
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

	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/retention"
)

const (
	// dirPoll is how soon a new backup is noticed.
	dirPoll = time.Second
	// bucketPoll is how soon an unreachable bucket or a deleted object is noticed between backups.
	bucketPoll = time.Minute
	retryAfter = 5 * time.Second
	// searchRetry is shorter than retryAfter, because a new Set waits for the answer.
	searchRetry = 2 * time.Second
)

// Uploader keeps a bucket up to date. A nil Uploader never fails.
type Uploader struct {
	dir    string
	folder *bucket.Folder
	policy retention.Policy
	log    *zap.Logger

	failure  atomic.Pointer[string]
	failures atomic.Uint64
	// newest is the time of this store's newest backup in the bucket, in Unix ms.
	newest   atomic.Int64
	contents contents
	// keepsAll logs that the store may not delete.
	keepsAll sync.Once
}

// New returns an Uploader, or nil if url is empty. It makes no request.
func New(dir, url string, policy retention.Policy, log *zap.Logger) (*Uploader, error) {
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

// Failure says why the bucket may not restore the Set, or is empty.
func (u *Uploader) Failure() string {
	if u == nil {
		return ""
	}
	if failure := u.failure.Load(); failure != nil {
		return *failure
	}
	return ""
}

// Failures counts the attempts that failed.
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

// Run uploads backups until ctx ends. own describes the store's current data.
func (u *Uploader) Run(ctx context.Context, own func() Data) {
	defer u.folder.Close()
	var synced []string
	var due time.Time
	for pause := time.Duration(0); notify.Pause(ctx, pause); pause = dirPoll {
		local := u.localBackups()
		if slices.Equal(local, synced) && time.Now().Before(due) {
			continue
		}
		blind := own().clusterID == ""
		err := u.sync(ctx, local, own)
		if ctx.Err() != nil {
			return
		}
		synced, due = local, time.Now().Add(bucketPoll)
		if blind || u.contents.incomplete {
			due = time.Now().Add(retryAfter)
		}
		if err == nil {
			u.failure.Store(nil)
			continue
		}
		due = time.Now().Add(retryAfter)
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

func (u *Uploader) localBackups() (names []string) {
	entries, _ := os.ReadDir(u.dir) // The store reports an unusable directory.
	for _, e := range entries {
		if _, own := u.policy.Time(e.Name()); own {
			names = append(names, e.Name())
		}
	}
	return names
}

// sync uploads the backups that the bucket lacks, newest first. Only then does it delete old ones.
func (u *Uploader) sync(ctx context.Context, local []string, own func() Data) error {
	remote, err := u.folder.List(ctx)
	if err != nil {
		return err
	}
	unread := u.contents.refresh(ctx, u.folder, remote) // This error must not hold up the uploads.
	data := own()
	// Retention sees only the files that the store's data continues. Another cluster can use the same names.
	continued := u.contents.continuedBy(data)
	defer func() { u.noteNewest(continued) }()
	missing := slices.DeleteFunc(slices.Clone(local), func(name string) bool { return slices.Contains(remote, name) })
	expired := u.policy.Expired(slices.Concat(continued, missing), u.policy.Name(time.Now()))
	for _, name := range slices.Backward(missing) {
		if slices.Contains(expired, name) {
			continue
		}
		// A file is gone only if a newer one has replaced it. The next round uploads that.
		if err := u.upload(ctx, name); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return fmt.Errorf("upload %s: %w", name, err)
		}
		continued = append(continued, name)
	}
	if len(local) > 0 && data.open { // Otherwise, the bucket may have the only good copies.
		err = u.remove(ctx, slices.DeleteFunc(expired, func(name string) bool { return slices.Contains(missing, name) }))
	}
	return cmp.Or(unread, u.contents.obstacle(data), err)
}

func (u *Uploader) noteNewest(names []string) {
	var newest int64
	for _, name := range names {
		if made, own := u.policy.Time(name); own {
			newest = max(newest, made.UnixMilli())
		}
	}
	u.newest.Store(newest)
}

// remove accepts a denial, because withholding that right is a usual way to protect backups.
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
