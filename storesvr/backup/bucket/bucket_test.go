package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func openFor(t *testing.T, text string, stall time.Duration) *Folder {
	u, err := Parse(text)
	testenv.Must(t, err)
	f, err := open(u, stall)
	testenv.Must(t, err)
	t.Cleanup(f.Close)
	return f
}

func readAll(r io.ReadCloser, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func TestDownloadResumesAfterACutOrAStall(t *testing.T) {
	server, content := servers.StartMemoryBucket(t), bytes.Repeat([]byte("counter"), 1000)
	server.Put("b", content)
	f := openFor(t, server.URL, time.Second)
	for _, fault := range []string{"cut", "stall", "always cut"} {
		server.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Header.Get("Range") == "bytes=1000-" && fault != "always cut" {
				return false
			}
			w.Header().Set("Content-Length", "7000")
			_, _ = w.Write(content[:1000])
			if _ = http.NewResponseController(w).Flush(); fault == "stall" {
				<-r.Context().Done()
			}
			return true
		})
		got, err := readAll(f.Get(t.Context(), "b"))
		if lasts := fault == "always cut"; lasts != strings.Contains(fmt.Sprint(err), "the download was interrupted") || !lasts && !bytes.Equal(got, content) {
			t.Errorf("%s: %d bytes, %v", fault, len(got), err)
		}
	}
}

func TestStalledUploadIsRepeated(t *testing.T) {
	server := servers.StartMemoryBucket(t)
	server.Intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		server.Intercept(nil)
		_, _ = io.Copy(io.Discard, r.Body)
		<-r.Context().Done()
		return true
	})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	f := openFor(t, server.URL, time.Second)
	testenv.Must(t, f.Put(ctx, "b", strings.NewReader("counters"), 8))
	if got, err := readAll(f.Get(ctx, "b")); string(got) != "counters" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestPeekCanReadToTheEnd(t *testing.T) {
	server := servers.StartMemoryBucket(t)
	f := openFor(t, server.URL, stallTimeout)
	for _, size := range []int{0, 1, peekBytes, peekBytes + 1, 4 * peekBytes} {
		content := bytes.Repeat([]byte("counter"), peekBytes)[:size]
		server.Put("b", content)
		if got, err := readAll(f.Peek(t.Context(), "b")); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d bytes of %d: %v", len(got), size, err)
		}
	}
}

func TestStyleDecidesWhereTheBucketIsNamed(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", servers.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", servers.SecretKey)
	for endpoint, want := range map[string]string{
		"store.test":                  "store.test/backups/b",
		"store.test&style=host":       "backups.store.test/b",
		"cos.ap-beijing.myqcloud.com": "backups.cos.ap-beijing.myqcloud.com/b",
	} {
		// With a known region, signing a URL makes no request.
		f := openFor(t, "s3://backups/chat?region=test&endpoint=https://"+endpoint, stallTimeout)
		f.transport.DialContext = func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
		if u, err := f.client.PresignedGetObject(t.Context(), "backups", "b", time.Minute, nil); err != nil || u.Host+u.Path != want {
			t.Errorf("%s: %v, %v", endpoint, u, err)
		}
	}
}

func TestDownloadOutlastsAShortOutage(t *testing.T) {
	server := servers.StartMemoryBucket(t)
	server.Put("b", []byte("counters"))
	var failures atomic.Int32
	server.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		fails := failures.Add(-1) >= 0
		if fails { // The library does not retry this status by itself, which keeps the test short.
			w.WriteHeader(http.StatusInsufficientStorage)
		}
		return fails
	})
	failures.Store(2)
	if got, err := readAll(openFor(t, server.URL, 10*time.Second).Get(t.Context(), "b")); string(got) != "counters" {
		t.Errorf("%q, %v", got, err)
	}

	failures.Store(1000)
	f := openFor(t, server.URL, 200*time.Millisecond)
	for range 2 { // The first download may give up just before the outage is old enough.
		_, _ = readAll(f.Get(t.Context(), "b"))
	}
	before := failures.Load()
	if _, err := readAll(f.Get(t.Context(), "b")); err == nil || failures.Load() != before-1 {
		t.Errorf("%d requests during a long outage: %v", before-failures.Load(), err)
	}
}
