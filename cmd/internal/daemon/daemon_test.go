package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/config"
)

type settings struct{ Word string }

func (*settings) Preflight(*config.Keys) error { return nil }

func (s *settings) Declare(fs *pflag.FlagSet) { fs.StringVar(&s.Word, "word", "x", "a word") }
func (s *settings) Check(k *config.Keys) error {
	if s.Word == "bad" {
		return k.Problem("word", "%q is not allowed", s.Word)
	}
	return nil
}

type fakeServer struct {
	failed  chan error
	stopErr error
	stuck   bool
	stopped chan struct{}
}

func runServer(ctx context.Context, f *fakeServer, ready io.Writer, args ...string) (int, string) {
	c := Server("srv", "A server", "", &settings{}, &config.Log{Level: "fatal", Format: "console"}, func(*zap.Logger) (*Running, error) {
		return &Running{
			Ready: func() error { return nil }, ReadyLine: "node=n1", Failed: f.failed, StopTimeout: 5 * time.Second,
			Stop: func(ctx context.Context) error {
				if f.stuck {
					<-ctx.Done()
					<-f.stopped
				}
				return f.stopErr
			},
		}, nil
	})
	c.SetOut(ready)
	var stderr bytes.Buffer
	code := cli.Run(ctx, c, args, &stderr)
	return code, stderr.String()
}

type readyWriter struct{ c chan string }

func (w readyWriter) Write(b []byte) (int, error) { w.c <- string(b); return len(b), nil }

func TestServerPrintsReadyLineAndStopsOnCancel(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	w := readyWriter{make(chan string, 1)}
	go func() {
		if line := <-w.c; line != "ready node=n1\n" {
			t.Errorf("%q", line)
		}
		cancel()
	}()
	if code, text := runServer(ctx, &fakeServer{}, w); code != 0 || text != "" {
		t.Errorf("%d %q", code, text)
	}
}

func TestServerIgnoresSIGHUPAndSIGPIPE(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	w := readyWriter{make(chan string, 1)}
	go func() {
		<-w.c
		_ = syscall.Kill(os.Getpid(), syscall.SIGHUP)
		time.Sleep(50 * time.Millisecond)
		cancel()
	}()
	if code, text := runServer(ctx, &fakeServer{}, w); code != 0 || text != "" {
		t.Errorf("%d %q", code, text)
	}
	if !signal.Ignored(syscall.SIGPIPE) {
		t.Error("a lost log reader would end the server")
	}
}

func TestServerRestartsAfterDiskFillsUp(t *testing.T) { runOnFullDisk(t, 1) }
func TestServerStartWaitsForDiskSpace(t *testing.T)   { runOnFullDisk(t, 0) }

// runOnFullDisk runs a server on a simulated disk that stays full for a minute.
func runOnFullDisk(t *testing.T, runs int) {
	// The first signal.Notify starts process-wide goroutines, which must be created outside the
	// synctest bubble.
	c := make(chan os.Signal, 1)
	signal.Notify(c, syscall.SIGTERM)
	signal.Stop(c)
	synctest.Test(t, func(t *testing.T) {
		full := fmt.Errorf("raft.db: %w", syscall.ENOSPC)
		starts, began := 0, time.Now()
		start := func(*zap.Logger) (*Running, error) {
			if starts++; starts > runs && time.Since(began) < time.Minute {
				return nil, full
			}
			failed := make(chan error, 1)
			if starts <= runs {
				failed <- full
			} else {
				failed <- errors.New("another end")
			}
			return &Running{Ready: func() error { return nil }, Failed: failed, StopTimeout: time.Second, Stop: func(context.Context) error { return nil }}, nil
		}
		c := &cobra.Command{}
		c.SetContext(t.Context())
		c.SetOut(io.Discard)
		if err := serve(c, zap.NewNop(), start); err == nil || err.Error() != "another end" {
			t.Error(err)
		}
		if took := time.Since(began); took < time.Minute || took > 2*time.Minute {
			t.Errorf("it ran again after %v", took)
		}
	})
}

func TestStopSignalDuringRestartStopsNewProcess(t *testing.T) {
	t.Setenv(stopVariable, "1")
	if code, text := runServer(t.Context(), &fakeServer{}, io.Discard); code != 0 || text != "" {
		t.Errorf("%d %q", code, text)
	}
}

func TestFailedServerExitsWithItsError(t *testing.T) {
	f := &fakeServer{failed: make(chan error, 1)}
	f.failed <- errors.New("disk gone")
	if code, text := runServer(context.Background(), f, io.Discard); code != 1 || text != "error: disk gone\n" {
		t.Errorf("%d %q", code, text)
	}
}

func TestHungShutdownTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hangs := make(chan struct{})
		defer close(hangs)
		began := time.Now()
		err := stop(t.Context(), zap.NewNop(), &Running{Stop: func(context.Context) error { <-hangs; return nil }, StopTimeout: time.Minute})
		if took := time.Since(began); err == nil || took < time.Minute || took > 2*time.Minute {
			t.Errorf("%v after %v", err, took)
		}
	})
}

func TestSecondSignalForcesExitWhenShutdownHangs(t *testing.T) {
	f := &fakeServer{stuck: true, stopped: make(chan struct{})}
	defer close(f.stopped)
	w := readyWriter{make(chan string, 1)}
	go func() {
		<-w.c
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
		time.Sleep(50 * time.Millisecond)
		_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	}()
	if code, text := runServer(context.Background(), f, w); code != 1 || !strings.Contains(text, "interrupted again") {
		t.Errorf("%d %q", code, text)
	}
}

func TestStopGoesOnWhileItProgressesAndTellsSystemd(t *testing.T) {
	t.Chdir(t.TempDir()) // A socket's path must be short.
	socket, err := net.ListenPacket("unixgram", "notify")
	testenv.Must(t, err)
	defer socket.Close()
	t.Setenv(socketVariable, "notify")
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		start := time.Now()
		err := stop(t.Context(), zap.NewNop(), &Running{Stop: func(ctx context.Context) error {
			go notify.FollowWatchdog(ctx, func() uint64 { return uint64(time.Since(start)) })
			notify.Pause(ctx, 2*(timeout+stopGrace))
			return ctx.Err()
		}, StopTimeout: timeout})
		testenv.Must(t, err)
	})
	message := make([]byte, 100)
	testenv.Must(t, socket.SetDeadline(time.Now().Add(time.Minute)))
	n, _, err := socket.ReadFrom(message)
	if got := string(message[:n]); got != "EXTEND_TIMEOUT_USEC=20000000" {
		t.Errorf("systemd got %q, %v", got, err)
	}
}

func TestBadConfigurationIsUsageErrorAndServerDoesNotStart(t *testing.T) {
	code, text := runServer(context.Background(), nil, io.Discard, "--word", "bad")
	if code != 2 || text != "error: configuration refused: --word: word: \"bad\" is not allowed\n" {
		t.Errorf("%d %q", code, text)
	}
	var out bytes.Buffer
	if code, text := runServer(context.Background(), nil, &out, "--check-config"); code != 0 || text != "" || out.String() != "word: x # default\n" {
		t.Errorf("%d %q %q", code, text, out.String())
	}
}
