package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// dev is `seqsvr dev` running in this process.
type dev struct {
	listen, redis, http string
	stop                context.CancelFunc
	done                chan int
	stderr              bytes.Buffer
}

var readyLine = regexp.MustCompile(`^ready listen=(\S+) redis=(\S+) http=(\S+)$`)

func run(ctx context.Context, stdout io.Writer, stderr *bytes.Buffer, args ...string) int {
	root := &cobra.Command{Use: "seqsvr"}
	root.AddCommand(devCommand())
	root.SetOut(stdout)
	root.SetErr(stderr)
	return cli.Run(ctx, root, append([]string{"dev"}, args...), stderr)
}

func startDev(t *testing.T, args ...string) *dev {
	t.Helper()
	d := &dev{done: make(chan int, 1)}
	ctx, cancel := context.WithCancel(context.Background())
	d.stop = cancel
	r, w := io.Pipe()
	begin := time.Now()
	go func() {
		code := run(ctx, w, &d.stderr, append([]string{"--listen", "127.0.0.1:0", "--redis", "127.0.0.1:0", "--http", "127.0.0.1:0"}, args...)...)
		w.Close()
		d.done <- code
	}()
	line, err := bufio.NewReader(r).ReadString('\n')
	m := readyLine.FindStringSubmatch(strings.TrimSuffix(line, "\n"))
	if m == nil {
		cancel()
		t.Fatalf("no ready line but %q %v: exit %d %s", line, err, <-d.done, d.stderr.String())
	}
	t.Logf("ready after %v", time.Since(begin))
	d.listen, d.redis, d.http = m[1], m[2], m[3]
	t.Cleanup(cancel)
	return d
}

func (d *dev) end(t *testing.T) {
	t.Helper()
	d.stop()
	if code := <-d.done; code != 0 {
		t.Fatalf("exit %d: %s", code, d.stderr.String())
	}
}

func (d *dev) alloc(t *testing.T) int64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c, err := client.Dial(ctx, []string{d.listen})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	r, err := c.Alloc(ctx, client.UID(7))
	if err != nil {
		t.Fatal(err)
	}
	return r.First
}

func TestDevServesAndRemovesTemporaryFiles(t *testing.T) {
	testenv.Slow(t)
	t.Setenv("TMPDIR", t.TempDir())
	d := startDev(t, "--chat", "--step-policy", "adaptive", "--step-min", "7", "--step-max", "500")
	if n := d.alloc(t); n != 1 {
		t.Errorf("got %d", n)
	}
	d.wantSteps(t, "uid", 7, 500)
	dirs, err := filepath.Glob(filepath.Join(os.TempDir(), "seqsvr-dev-*"))
	if err != nil || len(dirs) != 1 {
		t.Fatalf("temporary directories: %v %v", dirs, err)
	}
	d.end(t)
	if !strings.Contains(d.stderr.String(), " seqctl --space chat alloc") || strings.Contains(d.stderr.String(), "is declared exact") {
		t.Errorf("no exact space chat: %s", d.stderr.String())
	}
	if !strings.Contains(d.stderr.String(), " seqctl alloc 42") {
		t.Errorf("no commands to paste: %s", d.stderr.String())
	}
	left, err := filepath.Glob(filepath.Join(os.TempDir(), "seqsvr-dev-*"))
	if err != nil || len(left) != 0 {
		t.Errorf("left behind: %v %v", left, err)
	}
	// Check only this cluster's files, because other tests use shared memory at the same time.
	if own := newShm(shmDir, dirs[0]); own != nil {
		if left, err := filepath.Glob(own.base + "*"); err != nil || len(left) != 0 {
			t.Errorf("left in shared memory: %v %v", left, err)
		}
	}
}

// wantSteps waits until the status shows that the space has reserved one range of the minimum size.
func (d *dev) wantSteps(t *testing.T, space string, least, most uint64) {
	t.Helper()
	conn, err := rpc.Dialer{}.Admin(d.listen)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	for {
		rep, err := conn.Status(ctx, &seqpb.StatusRequest{})
		if err != nil {
			t.Fatal(err)
		}
		reservations, numbers := uint64(0), uint64(0)
		for _, a := range rep.Sets[0].Allocs {
			for _, s := range a.Steps {
				if !s.Adaptive || s.Min != least || s.Max != most {
					t.Fatalf("%s has steps %+v", a.Id, s)
				}
				if s.Space == space {
					reservations, numbers = reservations+s.Raises, numbers+s.Numbers
				}
			}
		}
		if reservations == 1 && numbers == least {
			return
		}
		if ctx.Err() != nil {
			t.Fatalf("%d reservations of %d numbers in all, want one of %d", reservations, numbers, least)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func TestDevPersistsStateAndLocksDataDirectory(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	for want := int64(1); want <= 3; want++ {
		args := []string{"--data", dir}
		if want > 1 { // the first start must have created only the default spaces
			args = append(args, "--chat")
		}
		d := startDev(t, args...)
		if n := d.alloc(t); n != want {
			t.Errorf("got %d, want %d", n, want)
		}
		var stderr bytes.Buffer
		if code := run(context.Background(), io.Discard, &stderr, "--data", dir, "--listen", "127.0.0.1:0", "--redis", "", "--http", ""); code != 1 || !strings.Contains(stderr.String(), "is in use by another cluster") {
			t.Errorf("a second one on the directory: exit %d, %s", code, stderr.String())
		}
		d.end(t)
		if advised := strings.Contains(d.stderr.String(), "seqctl space add chat:name --exact"); advised != (want > 1) {
			t.Errorf("start %d: %s", want, d.stderr.String())
		}
	}
}

func TestDevKeepsItsSpacesWhenRestartedWithoutTheFlag(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	for i, flags := range [][]string{{"--spaces", "uid:uid,orders:name"}, nil} {
		d := startDev(t, append(flags, "--data", dir, "--stores=1", "--allocs=1")...)
		if n := d.alloc(t); n != int64(i+1) {
			t.Errorf("got %d, want %d", n, i+1)
		}
		d.end(t)
		if !strings.Contains(d.stderr.String(), "--space orders alloc") {
			t.Errorf("start %d has no space orders: %s", i+1, d.stderr.String())
		}
	}
}

func TestDevFailsWhenListenAddressIsInUse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var stderr bytes.Buffer
	code := run(context.Background(), io.Discard, &stderr, "--listen", ln.Addr().String(), "--redis", "", "--http", "")
	if code != 1 || !strings.Contains(stderr.String(), "address already in use: choose another") {
		t.Errorf("exit %d, %s", code, stderr.String())
	}
}

func TestDevRejectsInvalidFlags(t *testing.T) {
	for _, args := range [][]string{
		{"--sets", "0"}, {"--spaces", "chat:exact"}, {"--chat", "--spaces", "uid:uid"}, {"--stores", "0"}, {"--allocs", "0"}, {"--lease-ttl", "1ms"}, {"--raft-timeout", "401ms"}, {"--lease-ttl", "x"}, {"--listen", "nonsense"},
		{"--listen", ""}, {"--listen", "0.0.0.0:0"}, {"--http", ":0"}, {"--redis", "127.0.0.1:99999"}, {"--log-level", "loud"}, {"--step", "0"}, {"--step-policy", "clever"}, {"--step-min", "9", "--step-max", "8"}, {"more"},
	} {
		var stderr bytes.Buffer
		if code := run(context.Background(), io.Discard, &stderr, args...); code != 2 || !strings.HasPrefix(stderr.String(), "error: ") {
			t.Errorf("%q: exit %d, %q", args, code, stderr.String())
		}
	}
}

func TestDevRecognizesARetryAfterOneAndAHalfMillionRequests(t *testing.T) {
	testenv.Long(t)
	d := startDev(t, "--stores=1", "--allocs=1")
	c, err := client.Dial(t.Context(), []string{d.listen})
	testenv.Must(t, err)
	defer c.Close()
	const batch, batches = 1000, 1500
	firstNumberOf := func(n uint32) int64 {
		requests := make([]client.Request, batch)
		for i := range requests {
			requests[i] = client.Request{Key: client.Name("conv", strconv.Itoa(i)), N: 1}
			binary.BigEndian.PutUint32(requests[i].RequestID[:], n+1)
		}
		results, err := c.AllocMany(t.Context(), requests)
		testenv.Must(t, err)
		return results[0].First
	}
	for n := range uint32(batches) {
		firstNumberOf(n)
	}
	if got := firstNumberOf(0); got != 1 {
		t.Errorf("the retry of the first request got %d", got)
	}
	d.end(t)
}
