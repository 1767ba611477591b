package offsite

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/testkit/backuptest"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/backup"
)

// relay passes connections on to a server, and cuts each after the client has sent limit bytes.
func relay(t *testing.T, server string, limit *atomic.Int64) (addr string) {
	proxy := servers.ListenProxy(t, "127.0.0.1")
	proxy.Serve(func(client net.Conn) {
		left := limit.Load()
		proxy.Forward(client, server, func(data []byte) (deliver []byte, open bool) {
			n := min(left, int64(len(data)))
			left -= n
			return data[:n], left > 0
		}, nil)
	})
	return proxy.Addr()
}

func TestInterruptedUploadsAreReportedInvisibleAndRepeated(t *testing.T) {
	testenv.Long(t)
	// The variables replace every other source of credentials. Setting them rules out t.Parallel.
	for _, variable := range servers.BucketEnv() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	var limit atomic.Int64
	limit.Store(1 << 40)
	server, dir := servers.StartBucket(t), t.TempDir()
	policy := backup.Retention{Prefix: "s1-n1-", Every: time.Hour, Keep: 2}
	open := func(addr string) *Uploader {
		u, err := New(dir, "s3://"+servers.Bucket+"/chat?endpoint=http://"+addr, policy, zap.NewNop())
		testenv.Must(t, err)
		t.Cleanup(u.folder.Close)
		return u
	}
	direct, relayed := open(server), open(relay(t, server, &limit))
	set := backuptest.New("prod", "a")
	own := dataOf(set)
	write := func(age time.Duration, size int) (name string, content []byte) {
		name, content = policy.Name(time.Now().Add(-age)), append(set.Backup(time.Now()), bytes.Repeat([]byte("counters"), size/8)...)
		testenv.Must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		return name, content
	}
	expect := func(want ...string) {
		t.Helper()
		if got, err := direct.folder.List(t.Context()); err != nil || !slices.Equal(got, want) {
			t.Fatalf("the bucket has %q, %v; want %q", got, err, want)
		}
	}
	oldest, _ := write(9*time.Hour, 800)
	older, _ := write(8*time.Hour, 800)
	testenv.Must(t, direct.sync(t.Context(), direct.policy.Files(direct.dir), own))
	expect(oldest, older)

	limit.Store(300 << 10)
	small, _ := write(7*time.Hour, 1<<20)
	if err := relayed.sync(t.Context(), relayed.policy.Files(relayed.dir), own); err == nil {
		t.Fatal("the upload was not interrupted")
	}
	expect(oldest, older)

	large, content := write(time.Hour, 20<<20) // an upload in several parts
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { relayed.Run(ctx, own) })
	defer running.Wait()
	defer stop()
	testenv.Eventually(t, time.Minute, "the report", func() bool { return strings.Contains(relayed.Failure(), "upload "+large) })
	expect(oldest, older)

	limit.Store(1 << 40)
	testenv.Eventually(t, 2*time.Minute, "the uploads", func() bool { return relayed.Failure() == "" })
	expect(small, large)
	r, err := direct.folder.Get(t.Context(), large)
	testenv.Must(t, err)
	defer r.Close()
	if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, content) {
		t.Errorf("read %d bytes of %d: %v", len(got), len(content), err)
	}
}
