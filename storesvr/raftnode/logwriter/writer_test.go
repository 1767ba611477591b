package logwriter

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var must = testenv.Must

const writeTime = 10 * time.Millisecond

// testDisk records each write, with the values that were staged for it.
type testDisk struct {
	*raft.InmemStore
	staged string
	err    error

	mu     sync.Mutex
	writes []string
}

func (d *testDisk) stage(key []byte, value uint64) error {
	d.staged += fmt.Sprintf("%s=%d ", key, value)
	return nil
}

func (d *testDisk) write(what string) error {
	time.Sleep(writeTime)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.writes, d.staged = append(d.writes, d.staged+what), ""
	return d.err
}

func (d *testDisk) StoreLogs(entries []*raft.Log) error {
	if err := d.write(fmt.Sprint(len(entries), " entries")); err != nil {
		return err
	}
	return d.InmemStore.StoreLogs(entries)
}

func (d *testDisk) Set(_, value []byte) error { return d.write("vote for " + string(value)) }

func (d *testDisk) DeleteRange(uint64, uint64) error { return d.write("deletion") }

type rig struct {
	*Writer
	t       *testing.T
	disk    *testDisk
	leads   bool
	members []raft.Server
}

// run starts a Writer on a node that leads three voters in term 3.
func run(t *testing.T, play func(r *rig)) {
	runWithoutBackground(t, func(r *rig) {
		go r.Run()
		play(r)
	})
}

// runWithoutBackground is like run, but entries stay pending until another write takes them along.
func runWithoutBackground(t *testing.T, play func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, disk: &testDisk{InmemStore: raft.NewInmemStore()}, leads: true, members: []raft.Server{{ID: "a"}, {ID: "b"}, {ID: "c"}}}
		must(t, r.disk.SetUint64([]byte(keyTerm), 3))
		var err error
		r.Writer, err = New(Config{
			Log: r.disk, Stable: r.disk, Stage: r.disk.stage, Voting: func() {}, VoteTook: func(time.Duration) {},
			Leads:   func(uint64) bool { return r.leads },
			Follows: func() bool { return !r.leads },
			Members: func() []raft.Server { return r.members },
		})
		must(t, err)
		defer time.Sleep(time.Second)
		defer r.Stop()
		play(r)
	})
}

// appendWaits appends an entry of term 3, and reports whether that waited for the disk.
func (r *rig) appendWaits(entry raft.Log) bool {
	r.t.Helper()
	began := time.Now()
	entry.Term = 3
	must(r.t, r.StoreLog(&entry))
	return time.Since(began) > 0
}

func (r *rig) expectWrites(want ...string) {
	r.t.Helper()
	r.disk.mu.Lock()
	defer r.disk.mu.Unlock()
	if !slices.Equal(r.disk.writes, want) {
		r.t.Errorf("wrote %q, want %q", r.disk.writes, want)
	}
}

func TestOnlyALeaderWithAnotherVoterWritesInTheBackground(t *testing.T) {
	alone := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "a"}, {ID: "b", Suffrage: raft.Nonvoter}}})
	for name, c := range map[string]struct {
		change func(*rig)
		entry  raft.Log
		waits  bool
	}{
		"leader":               {change: func(*rig) {}},
		"follower":             {change: func(r *rig) { r.leads = false }, waits: true},
		"sole voter":           {change: func(r *rig) { r.members = []raft.Server{{ID: "a"}, {ID: "b", Suffrage: raft.Nonvoter}} }, waits: true},
		"becomes a sole voter": {change: func(*rig) {}, entry: raft.Log{Type: raft.LogConfiguration, Data: alone}, waits: true},
		"has met a new leader": {change: func(r *rig) { must(r.t, r.storeTerm(4)) }, waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				c.change(r)
				c.entry.Index = 1
				if waits := r.appendWaits(c.entry); waits != c.waits || r.isDurable(1) != c.waits {
					r.t.Errorf("waited: %v, durable: %v", waits, r.isDurable(1))
				}
				var got raft.Log
				must(r.t, r.GetLog(1, &got))
				if last, _ := r.LastIndex(); last != 1 || got.Term != 3 {
					r.t.Errorf("the log ends at %d with %+v", last, got)
				}
			})
		})
	}
}

func TestPendingEntriesAreWrittenBeforeANodeVotesOrTruncates(t *testing.T) {
	for last, step := range map[string]func(r *rig) error{
		"LastVoteTerm=3 vote for b": func(r *rig) error {
			return errors.Join(r.SetUint64([]byte(keyVoteTerm), 3), r.Set([]byte(keyCandidate), []byte("b")))
		},
		"deletion": func(r *rig) error { return r.DeleteRange(1, 1) },
	} {
		runWithoutBackground(t, func(r *rig) {
			r.appendWaits(raft.Log{Index: 1})
			must(r.t, step(r))
			r.expectWrites("1 entries", last)
		})
	}
}

func TestVoteIsOneWriteAndATermNeverFalls(t *testing.T) {
	run(t, func(r *rig) {
		must(r.t, r.SetUint64([]byte(keyTerm), 5))
		must(r.t, r.SetUint64([]byte(keyTerm), 4))
		must(r.t, r.SetUint64([]byte(keyVoteTerm), 4))
		r.expectWrites()
		must(r.t, r.Set([]byte(keyCandidate), []byte("b")))
		must(r.t, r.storeTerm(5))
		if err := r.Set([]byte(keyCandidate), []byte("c")); !errors.Is(err, errNoVoteTerm) {
			r.t.Errorf("a candidate without a new term: %v", err)
		}
		r.expectWrites("CurrentTerm=5 LastVoteTerm=4 vote for b")
	})
}

func TestFailedWriteIsNeverTakenForDurable(t *testing.T) {
	run(t, func(r *rig) {
		r.disk.err = errors.New("input/output error")
		r.appendWaits(raft.Log{Index: 1})
		if err := r.awaitDurable(1, nil); !errors.Is(err, r.disk.err) {
			r.t.Errorf("the wait ended with %v", err)
		}
		if err := r.StoreLog(&raft.Log{Index: 2, Term: 3}); !errors.Is(err, r.disk.err) {
			r.t.Errorf("the next append ended with %v", err)
		}
	})
}

func TestOnlyAnIdleDiskIsTested(t *testing.T) {
	run(t, func(r *rig) {
		time.Sleep(probeAfter - time.Second)
		r.appendWaits(raft.Log{Index: 1})
		synctest.Sleep(probeAfter)
		r.expectWrites("1 entries")
		synctest.Sleep(time.Second)
		r.expectWrites("1 entries", "0 entries")
	})
}

func TestWriteTimeOfAnIdleDiskIsThatOfItsLastTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newDisk()
		write := func(took time.Duration) {
			d.begin()
			time.Sleep(took)
			d.end()
		}
		for range 20 {
			write(time.Millisecond)
		}
		time.Sleep(probeAfter)
		write(200 * time.Millisecond)
		if s := d.State(); s.Typical != 200*time.Millisecond || s.Slow {
			t.Errorf("after one slow write: %+v", s)
		}
	})
}
