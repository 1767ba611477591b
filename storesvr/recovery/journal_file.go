package recovery

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/files"
	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// A journal lies next to the backups, in a directory or in a bucket.
const (
	// journalName is the file that logs restores. It survives if the restored cluster is lost too.
	journalName = ".seqsvr-restores.json"
	// These bound the download of a journal.
	journalBytesMax = 1 << 20
	journalTimeout  = time.Minute
)

// journalBeside returns the path or URL of the journal that belongs to a backup.
func journalBeside(backup string) string {
	if u, err := bucket.Parse(backup); err == nil {
		folder, _ := u.Split()
		return folder.Join(journalName).String()
	}
	if target, err := filepath.EvalSymlinks(backup); err == nil {
		backup = target
	}
	return filepath.Join(filepath.Dir(backup), journalName)
}

func readJournalFile(path string) (text []byte, err error) {
	if !bucket.IsURL(path) {
		return files.ReadSettings(path)
	}
	err = inBucket(path, func(ctx context.Context, folder *bucket.Folder) error {
		r, err := folder.Get(ctx, journalName)
		if bucket.IsDenied(err) { // Under a policy for one folder, some servers answer so for an absent object.
			if names, listErr := folder.List(ctx); listErr == nil && !slices.Contains(names, journalName) {
				return fs.ErrNotExist
			}
		}
		if err != nil {
			return err
		}
		defer r.Close()
		text, err = io.ReadAll(io.LimitReader(r, journalBytesMax))
		return err
	})
	return text, err
}

func writeJournalFile(path string, text []byte) error {
	if !bucket.IsURL(path) {
		return files.Replace(path, text, files.Private)
	}
	return inBucket(path, func(ctx context.Context, folder *bucket.Folder) error {
		return folder.Put(ctx, journalName, bytes.NewReader(text), int64(len(text)))
	})
}

// inBucket calls use with the folder of a journal. An interrupted restore must still record itself, so
// the command's context does not apply.
func inBucket(journal string, use func(context.Context, *bucket.Folder) error) error {
	u, err := bucket.Parse(journal)
	if err != nil {
		return err
	}
	u, _ = u.Split()
	folder, err := bucket.Open(u)
	if err != nil {
		return err
	}
	defer folder.Close()
	ctx, cancel := context.WithTimeout(context.Background(), journalTimeout)
	defer cancel()
	return use(ctx, folder)
}
