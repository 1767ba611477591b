package copies

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/bucket"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// bucketPlace is a folder of a bucket. Its names are URLs.
type bucketPlace struct{ folder *bucket.Folder }

// Bucket returns the folder with the given URL.
func Bucket(url string) (Place, error) {
	u, err := bucket.Parse(url)
	if err != nil {
		return nil, err
	}
	return openBucket(u)
}

func openBucket(u bucket.URL) (Place, error) {
	folder, err := bucket.Open(u)
	return bucketPlace{folder}, err
}

func (b bucketPlace) String() string { return b.folder.URL.String() }

func (b bucketPlace) List(ctx context.Context) (urls []string, err error) {
	names, err := b.folder.List(ctx)
	for _, name := range names {
		if !strings.HasPrefix(name, ".") { // the restore journal
			urls = append(urls, b.folder.URL.Join(name).String())
		}
	}
	return urls, err
}

func (b bucketPlace) Open(ctx context.Context, url string) (io.ReadCloser, error) {
	u, err := bucket.Parse(url)
	if err != nil {
		return nil, err
	}
	return b.folder.Get(ctx, path.Base(u.Key))
}

// Expand replaces the URL of each folder by that of every Set's newest backup in it, and keeps all
// other names. If set is not empty, it takes only that Set's backup.
func Expand(ctx context.Context, names []string, set string, exclude Exclusions) (files []string, err error) {
	for _, name := range names {
		if !bucket.IsURL(name) || namedLikeBackup(name) {
			files = append(files, name)
			continue
		}
		place, err := Bucket(name)
		if err != nil {
			return nil, err
		}
		newest, err := newestOfEachSet(ctx, place, exclude)
		maps.DeleteFunc(newest, func(of, _ string) bool { return set != "" && of != set })
		if err == nil && len(newest) == 0 {
			err = errors.New("it has no backup to use: name a folder that backup_url has named, or a *.seqbackup in it")
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", place, err)
		}
		files = append(files, slices.Sorted(maps.Values(newest))...)
	}
	return files, nil
}

// newestOfEachSet reads only the headers. It passes over a damaged one, which List.Refusal reports.
func newestOfEachSet(ctx context.Context, place Place, exclude Exclusions) (map[string]string, error) {
	const headerMax = 4 << 10
	names, err := place.List(ctx)
	if err != nil {
		return nil, err
	}
	newest, headings := map[string]string{}, map[string]backup.Heading{}
	for _, name := range names {
		if !namedLikeBackup(name) || exclude.Has(name) {
			continue
		}
		r, err := place.Open(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		s, _ := backup.Read(io.LimitReader(r, headerMax), nil) // This fails after the header.
		r.Close()
		if s.Set != "" && s.Made.After(headings[s.Set].Made) {
			newest[s.Set], headings[s.Set] = name, s.Heading
		}
	}
	return newest, nil
}
