package servers

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// MemoryBucket is a small S3 server for quick tests, and for the faults that a real one does not have on demand.
// It has one folder.
type MemoryBucket struct {
	// URL is that of the folder.
	URL string

	mu        sync.Mutex
	objects   map[string][]byte
	sent      map[string]int
	intercept func(http.ResponseWriter, *http.Request) bool
}

// StartMemoryBucket runs a server on loopback until the test ends. It puts credentials into the environment, which
// rules out t.Parallel.
func StartMemoryBucket(t testing.TB) *MemoryBucket {
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretKey)
	m := &MemoryBucket{objects: map[string][]byte{}, sent: map[string]int{}}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.URL = "s3://" + Bucket + "/chat?endpoint=" + server.URL + "&region=test"
	return m
}

// Put stores an object, or deletes it if content is nil.
func (m *MemoryBucket) Put(name string, content []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.objects[name] = content; content == nil {
		delete(m.objects, name)
	}
}

// Names lists the objects.
func (m *MemoryBucket) Names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.objects))
}

// Sent returns how many bytes of an object were asked for.
func (m *MemoryBucket) Sent(name string) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.sent[name]
}

// Intercept lets f see each request first. It returns true if it has answered.
func (m *MemoryBucket) Intercept(f func(http.ResponseWriter, *http.Request) bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.intercept = f
}

// Refuse answers with an error code if a request has the method, and its path contains the text.
func (m *MemoryBucket) Refuse(method, text, code string) {
	m.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		matches := r.Method == method && strings.Contains(r.URL.Path, text)
		if matches {
			http.Error(w, "<Error><Code>"+code+"</Code></Error>", http.StatusForbidden)
		}
		return matches
	})
}

func (m *MemoryBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := filepath.Base(r.URL.Path)
	m.mu.Lock()
	content, intercept := m.objects[name], m.intercept
	m.mu.Unlock()
	w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	switch {
	case intercept != nil && intercept(w, r):
	case r.URL.Query().Has("list-type"):
		fmt.Fprint(w, "<ListBucketResult>")
		for _, name := range m.Names() {
			fmt.Fprintf(w, "<Contents><Key>chat/%s</Key></Contents>", name)
		}
		fmt.Fprint(w, "</ListBucketResult>")
	case r.Method == http.MethodPut:
		if body, err := io.ReadAll(r.Body); err == nil {
			m.Put(name, chunkFraming.ReplaceAll(body, nil))
		}
	case r.Method == http.MethodDelete:
		m.Put(name, nil)
		w.WriteHeader(http.StatusNoContent)
	case content == nil:
		w.WriteHeader(http.StatusNotFound)
	default:
		first, last := 0, len(content)-1
		_, _ = fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-%d", &first, &last)
		m.mu.Lock()
		m.sent[name] += min(last+1, len(content)) - first
		m.mu.Unlock()
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	}
}

// chunkFraming matches what a client adds to an upload over plain HTTP.
var chunkFraming = regexp.MustCompile(`(^|\r\n)[0-9a-f]+;chunk-signature=\w+\r\n(\r\n$)?`)
