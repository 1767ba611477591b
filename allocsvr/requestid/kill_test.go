package requestid

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const killEnv = "SEQSVR_DEDUPE_KILL_TEST"

func killPath() string { return os.Getenv(killEnv) }

func killOptions(path string) arena.Options {
	return arena.Options{Cluster: "test", Node: "a1", BootID: "boot-1", Path: path, MaxBytes: 16 << 20}
}

// killTable returns a small cache, so that pages are constantly evicted and reassigned.
func killTable(a *arena.Arena) *Window { return testTable(a, 6*pageEntries) }

const killKeys = 3

// answerUntilKilled runs in the child process. It allocates one number per request, with
// consecutive request IDs that start at the value read from stdin.
func answerUntilKilled(path string) {
	die := func(err error) {
		_, _ = os.Stderr.WriteString(err.Error() + "\n")
		os.Exit(3)
	}
	var first [8]byte
	if _, err := io.ReadFull(os.Stdin, first[:]); err != nil {
		die(err)
	}
	a, table, err := resumeOrStart(path)
	if err != nil {
		die(err)
	}
	for id := binary.LittleEndian.Uint64(first[:]); ; id++ {
		k := uid(id % killKeys * 256)
		o, err := table.Begin(sectionOf(k), k, reqID(id), 1, start+id)
		if err != nil {
			die(err)
		}
		got := o.First
		if o.Kind == Miss {
			if got, err = executeRequest(a, o.Token, k, 1, start+id); err != nil {
				die(err)
			}
		}
		var out [16]byte
		binary.LittleEndian.PutUint64(out[:], id)
		binary.LittleEndian.PutUint64(out[8:], uint64(got))
		if _, err := os.Stdout.Write(out[:]); err != nil {
			die(err)
		}
	}
}

func resumeOrStart(path string) (*arena.Arena, *Window, error) {
	a, err := arena.Open(killOptions(path))
	if err != nil {
		return nil, nil, err
	}
	table := killTable(a)
	switch _, err := a.Previous(); {
	case errors.Is(err, arena.ErrNone):
		if err := a.Reset(testIdentity, testSections, testSpaces); err != nil {
			return nil, nil, err
		}
		for s := range terms.Section(testSections) {
			if err := a.OpenSection(s, 1); err != nil {
				return nil, nil, err
			}
		}
	case err != nil:
		return nil, nil, err
	default:
		if err := a.Adopt(4); err != nil {
			return nil, nil, err
		}
	}
	return a, table, nil
}

// The child process is killed repeatedly under load, and each request is retried until it is
// answered. Every number must go to exactly one request, so a lost response causes no gap.
func TestEachRequestGetsOneNumberDespiteProcessKills(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	if st, err := os.Stat("/dev/shm"); err == nil && st.IsDir() {
		if dir, err = os.MkdirTemp("/dev/shm", "seqsvr-test"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
	}
	path := filepath.Join(dir, "arena")
	rounds := 40
	if testenv.Quick() || testenv.Race {
		rounds = 5
	}
	next := uint64(0)
	var last [killKeys]terms.Seq
	for round := range rounds {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), killEnv+"="+path)
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		// The last responses may have been lost, so retry the most recent requests.
		again := min(next, 20)
		if _, err := in.Write(binary.LittleEndian.AppendUint64(nil, next-again)); err != nil {
			t.Fatal(err)
		}
		expect := next - again
		r := bufio.NewReader(out)
		for n := 0; ; n++ {
			if n == 200+round*61 {
				if err := cmd.Process.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			var rec [16]byte
			if _, err := io.ReadFull(r, rec[:]); err != nil {
				break
			}
			id, first := binary.LittleEndian.Uint64(rec[:]), terms.Seq(binary.LittleEndian.Uint64(rec[8:]))
			if id != expect {
				t.Fatalf("request %d, want %d", id, expect)
			}
			expect++
			// Requests cycle through the keys, so the request ID determines the expected number.
			if want := terms.Seq(id/killKeys + 1); first != want {
				t.Fatalf("round %d: request %d got %d, want %d", round, id, first, want)
			}
			if id >= next {
				next = id + 1
			}
			last[id%killKeys] = max(last[id%killKeys], first)
		}
		if err := cmd.Wait(); err == nil || cmd.ProcessState.ExitCode() == 3 {
			t.Fatalf("round %d: the child ended by itself: %v", round, err)
		}
		if err := in.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
			t.Fatal(err)
		}
	}
	a, table, err := resumeOrStart(path)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(true)
	for id := next - 20; id < next; id++ {
		k := uid(id % killKeys * 256)
		if o, err := table.Begin(sectionOf(k), k, reqID(id), 1, start+id); err != nil || o.Kind != Hit || o.First != terms.Seq(id/killKeys+1) {
			t.Fatalf("request %d: %+v, %v", id, o, err)
		}
	}
	t.Logf("%d requests over %d deaths", next, rounds)
}
