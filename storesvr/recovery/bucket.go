package recovery

import (
	"context"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/storesvr/backup/bucket"
)

// bucketPlace is a folder of a bucket. Its names are URLs.
type bucketPlace struct{ folder *bucket.Folder }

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
	r, err := b.folder.Get(ctx, baseName(url))
	if bucket.IsDenied(err) { // Under a policy for one folder, some servers answer so for an absent object.
		if names, listErr := b.folder.List(ctx); listErr == nil && !slices.Contains(names, baseName(url)) {
			return nil, fs.ErrNotExist
		}
	}
	return r, err
}

func (b bucketPlace) Peek(ctx context.Context, url string) (io.ReadCloser, error) {
	return b.folder.Peek(ctx, baseName(url))
}

func (b bucketPlace) Join(file string) string { return b.folder.URL.Join(file).String() }

func (b bucketPlace) Put(ctx context.Context, file string, content io.Reader, size int64) error {
	return b.folder.Put(ctx, file, content, size)
}

func (b bucketPlace) Remove(ctx context.Context, file string) error {
	return b.folder.Remove(ctx, file)
}
