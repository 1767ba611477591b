package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/seqsvr/seqsvr/internal/notify"
)

const (
	// peekBytes is the size of the first request of Peek. Each further one doubles what has been read.
	peekBytes = 16 << 10
	// A download gives up after several interruptions within resumeBytes, if they span the stall timeout.
	resumeBytes = 256 << 10
	// pausesPerStall divides the stall timeout into the pauses between attempts.
	pausesPerStall = 40
)

// Get opens an object. If there is none, the error wraps fs.ErrNotExist. A download that stalls or is
// cut continues where it stopped, also after an outage of the server that is shorter than stallTimeout.
func (f *Folder) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, folder: f, name: name}
	return d, d.request()
}

// Peek is like Get, for a caller that reads only the start. It asks for little more than is read.
func (f *Folder) Peek(ctx context.Context, name string) (io.ReadCloser, error) {
	d := &download{ctx: ctx, folder: f, name: name, peeks: true}
	return d, d.request()
}

type download struct {
	ctx    context.Context
	folder *Folder
	name   string
	peeks  bool

	// body is nil between requests. It stands at offset, and ends at end, unless that is 0.
	body        io.ReadCloser
	offset, end int64
	etag        string
	// failures counts the interruptions since the offset failedAt. The first was at the time failingSince.
	failures     int
	failedAt     int64
	failingSince time.Time
	// err ends the download.
	err error
}

func (d *download) request() error {
	var options minio.GetObjectOptions
	if d.peeks {
		d.end = max(peekBytes, 2*d.offset)
		options.Set("Range", fmt.Sprintf("bytes=%d-%d", d.offset, d.end-1))
	} else if d.offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", d.offset))
	}
	f := d.folder
	key, began := f.URL.Join(d.name).Key, time.Now()
	body, info, header, err := f.client.GetObject(d.ctx, f.URL.Bucket, key, options)
	for err != nil && f.outage.isTransient(err) && time.Since(began) < f.outage.limit && d.pause() {
		body, info, header, err = f.client.GetObject(d.ctx, f.URL.Bucket, key, options)
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusRequestedRangeNotSatisfiable {
		d.err = io.EOF
		return nil
	}
	if err != nil {
		return f.explain(err)
	}
	f.outage.end()
	if d.body = body; d.offset > 0 && info.ETag != d.etag {
		return errors.New("the object was replaced during its download")
	}
	if d.etag = info.ETag; header.Get("Content-Range") == "" { // The server sends the whole object.
		d.end = 0
		if _, err := io.CopyN(io.Discard, body, d.offset); err != nil {
			d.interrupted(err)
		}
	}
	return d.err
}

func (d *download) Read(b []byte) (n int, err error) {
	for n == 0 && len(b) > 0 && d.err == nil {
		if d.body == nil {
			if err := d.request(); err != nil {
				d.err = err
			}
			continue
		}
		n, err = d.body.Read(b)
		d.offset += int64(n)
		switch {
		case err == nil:
		case !errors.Is(err, io.EOF):
			d.interrupted(err)
		case d.end > 0 && d.offset == d.end:
			d.Close()
		default:
			d.err = io.EOF
		}
	}
	if n > 0 {
		return n, nil
	}
	return 0, d.err
}

func (d *download) interrupted(cause error) {
	d.Close()
	if d.offset-d.failedAt >= resumeBytes {
		d.failures, d.failedAt = 0, d.offset
	}
	if d.failures++; d.failures == 1 {
		d.failingSince = time.Now()
	}
	if d.failures >= attempts && (time.Since(d.failingSince) >= d.folder.outage.limit || !d.pause()) {
		// The cause is not wrapped, because readers take an unexpected EOF for a truncated file.
		d.err = fmt.Errorf("the download was interrupted %d times, last after %d bytes: %s", d.failures, d.offset, cause.Error())
	}
}

// pause waits before the next attempt. It returns false if the context has ended.
func (d *download) pause() bool { return notify.Pause(d.ctx, d.folder.outage.limit/pausesPerStall) }

func (d *download) Close() (err error) {
	if d.body != nil {
		err, d.body = d.body.Close(), nil
	}
	return err
}
