package arena

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
)

func TestBatchAndHeartbeatCountersSurviveRestartAndNeverDecrease(t *testing.T) {
	o := testOptions(region.NewHeap("heap", 0))
	a := openArena(t, o)
	a.Note(testIdentity.Session, Progress{BatchSent: 7, BatchAcked: 5, Heartbeat: 9})
	a.Note(testIdentity.Session, Progress{BatchSent: 6})
	a.Note(testIdentity.Session, Progress{BatchAcked: 6})
	a.Note(testIdentity.Session+1, Progress{BatchSent: 99, BatchAcked: 99, Heartbeat: 99})
	want := Progress{BatchSent: 7, BatchAcked: 6, Heartbeat: 9}
	if got := a.Progress(); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if err := a.Close(false); err != nil {
		t.Fatal(err)
	}
	b, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close(false)
	if _, err := b.Previous(); err != nil {
		t.Fatal(err)
	}
	if got := b.Progress(); got != want {
		t.Errorf("the next process finds %+v, want %+v", got, want)
	}
	if err := b.Reset(testIdentity, testSections, testSpaces); err != nil {
		t.Fatal(err)
	}
	if got := b.Progress(); got != (Progress{}) {
		t.Errorf("a new session begins with %+v", got)
	}
}

func TestArenaWithCorruptBatchOrHeartbeatCounterIsRejected(t *testing.T) {
	for _, word := range progressWords {
		h := region.NewHeap("heap", 0)
		a := openArena(t, testOptions(h))
		a.Note(testIdentity.Session, Progress{BatchSent: 7, BatchAcked: 5, Heartbeat: 9})
		_ = a.Close(false)
		w := &h.Words(0, pageBytes)[word]
		w.Store(w.Load() ^ 4)
		b, err := Open(testOptions(h))
		if err != nil {
			t.Fatal(err)
		}
		_, err = b.Previous()
		wantUntrusted(t, err, ReasonHeader)
		_ = b.Close(false)
	}
}

func TestArchivingArenaFileKeepsOnlyLatestCopy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "arena")
	o := testOptions(nil)
	o.Path = path
	a := openArena(t, o)
	ensure(t, a, uid(1)).Reserve(0, 100)
	before, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		name, err := a.SetAside()
		if err != nil || name != path+region.AsideSuffix {
			t.Fatal(name, err)
		}
		kept, err := os.ReadFile(name)
		if err != nil || len(kept) != len(before) {
			t.Fatalf("%d bytes were kept of %d: %v", len(kept), len(before), err)
		}
		if err := a.Reset(testIdentity, testSections, testSpaces); err != nil {
			t.Fatal(err)
		}
		openAll(t, a, 1)
		if _, ok := a.Find(uid(1)); ok {
			t.Fatal("the key is still there")
		}
		ensure(t, a, uid(1)).Reserve(0, 100)
	}
	if left, _ := filepath.Glob(path + "*"); len(left) != 2 {
		t.Errorf("there are %v", left)
	}
	if _, err := Open(o); err == nil {
		t.Error("the new file is not locked")
	}
}
