package recovery

import (
	"context"
	"io"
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
	return b.folder.Get(ctx, baseName(url))
}

func (b bucketPlace) Peek(ctx context.Context, url string) (io.ReadCloser, error) {
	return b.folder.Peek(ctx, baseName(url))
}
