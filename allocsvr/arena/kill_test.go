package arena

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

const killEnv = "SEQSVR_ARENA_KILL_TEST"

func TestMain(m *testing.M) {
	if path := os.Getenv(killEnv); path != "" {
		takeUntilKilled(path)
	}
	os.Exit(m.Run())
}

func killOptions(path string) Options {
	o := testOptions(nil)
	o.Path = path
	return o
}

const killKeys = 5

func killKey(i int) terms.Key {
	if i%2 == 1 {
		return terms.Key{Space: 2, Hi: uint64(i) << 8, Lo: uint64(i)}
	}
	return uid(uint64(i) << 7)
}

// takeUntilKilled runs in the child process. It issues numbers as fast as it can and writes each to
// stdout. It also performs every other kind of update, so that the kill can interrupt any of them.
func takeUntilKilled(path string) {
	die := func(err error) {
		_, _ = os.Stderr.WriteString(err.Error() + "\n")
		os.Exit(3)
	}
	a, err := Open(killOptions(path))
	if err != nil {
		die(err)
	}
	switch _, err := a.Previous(); {
	case errors.Is(err, ErrNone):
		if err := a.Reset(testIdentity, testSections, testSpaces); err != nil {
			die(err)
		}
		for s := range terms.Section(testSections) {
			if err := a.OpenSection(s, 1); err != nil {
				die(err)
			}
		}
	case err != nil:
		die(err)
	default:
		if err := a.Adopt(testIdentity.Incarnation); err != nil {
			die(err)
		}
	}
	var out []byte
	for n := uint64(0); ; n++ {
		out = out[:0]
		for i := range killKeys {
			c, err := a.Ensure(killKey(i))
			if err != nil {
				die(err)
			}
			first, _, r := c.Take(1)
			switch r {
			case TakeEmpty:
				cur, _, _ := c.Load()
				c.Reserve(cur, cur+3)
				continue
			case TakeClosed:
				cur, _, _ := c.Load()
				c.Reopen(cur, cur+3)
				continue
			}
			if n%5 == 0 {
				c.Close()
			}
			out = append(out, byte(i))
			out = binary.LittleEndian.AppendUint64(out, uint64(first))
		}
		other := uid(1<<20 + n%1000<<8)
		if c, err := a.Ensure(other); err != nil {
			die(err)
		} else if n%2 == 0 {
			c.Reserve(terms.Seq(n), terms.Seq(n+1))
		} else {
			a.Free(uid(1<<20 + (n-1)%1000<<8))
		}
		if _, err := os.Stdout.Write(out); err != nil {
			die(err)
		}
	}
}

// The child process is killed repeatedly under load. Each new process must continue at the next
// number, with no duplicates. At most one number per key may be missing, if the child took it but
// was killed before reporting it.
func TestKilledProcessesLoseNoNumber(t *testing.T) {
	testenv.Slow(t)
	dir := t.TempDir()
	if st, err := os.Stat("/dev/shm"); err == nil && st.IsDir() {
		var err error
		if dir, err = os.MkdirTemp("/dev/shm", "seqsvr-test"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
	}
	path := filepath.Join(dir, "arena")
	rounds := 30
	if testenv.Quick() || testenv.Race {
		rounds = 5
	}
	var last [killKeys]terms.Seq
	total := 0
	for round := range rounds {
		cmd := exec.Command(os.Args[0])
		cmd.Env = append(os.Environ(), killEnv+"="+path)
		cmd.Stderr = os.Stderr
		pipe, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		in := bufio.NewReader(pipe)
		var got [killKeys]terms.Seq
		for n := 0; ; n++ {
			if n == 500+round*137 {
				if err := cmd.Process.Kill(); err != nil {
					t.Fatal(err)
				}
			}
			var rec [9]byte
			if _, err := io.ReadFull(in, rec[:]); err != nil {
				break
			}
			i, first := rec[0], terms.Seq(binary.LittleEndian.Uint64(rec[1:]))
			// The previous child may have issued one last number per key without reporting it.
			if first != last[i]+1 && (got[i] != 0 || first != last[i]+2) {
				t.Fatalf("round %d: key %d: %d after %d", round, i, first, last[i])
			}
			last[i], got[i] = first, first
			total++
		}
		if err := cmd.Wait(); err == nil || cmd.ProcessState.ExitCode() == 3 {
			t.Fatalf("round %d: the child ended by itself: %v", round, err)
		}

		a, err := Open(killOptions(path))
		if err != nil {
			t.Fatal(err)
		}
		if id, err := a.Previous(); err != nil || id != testIdentity {
			t.Fatalf("round %d: %v %v", round, id, err)
		}
		if err := a.Adopt(testIdentity.Incarnation); err != nil {
			t.Fatal(err)
		}
		for i := range killKeys {
			c, ok := a.Find(killKey(i))
			if !ok {
				t.Fatalf("round %d: key %d is gone", round, i)
			}
			cur, max, closed := c.Load()
			if cur != last[i] && cur != last[i]+1 {
				t.Fatalf("round %d: key %d is at %d, the last number received is %d", round, i, cur, last[i])
			}
			if closed {
				c.Reopen(cur, cur+3)
			} else if max == cur {
				c.Reserve(cur, cur+3)
			}
			first, _, r := c.Take(1)
			if r != TakeOK || first != cur+1 {
				t.Fatalf("round %d: key %d: %d, %v after %d", round, i, first, r, cur)
			}
			last[i] = first
		}
		if err := a.Close(false); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d numbers over %d deaths", total, rounds)
}
