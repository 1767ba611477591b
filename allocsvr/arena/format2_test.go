package arena

import (
	"errors"
	"sync"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/arena/region"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func labelAsFormat2(r region.Region) {
	header := r.Words(0, pageBytes)
	header[wordVersion].Store(pageBytes<<32 | format2)
	header[wordCRC].Store(headerCRC(headerText(r, pageBytes)))
}

// fullArenaOfFormat2 leaves an arena in which every page has the first uids of a block. Each uid is its
// own counter, and every third is closed.
func fullArenaOfFormat2(t *testing.T, o Options, perBlock uint64) (keys []terms.Key) {
	a := openArena(t, o)
	ensure(t, a, name(t, "room")).Extend(5, 10)
	m := a.mem.Load()
	for block := uint64(0); ; block++ {
		_, mem, err := m.pool.take(dirEntry{kind: kindUIDBlock, space: 1, no: block})
		if err != nil {
			break
		}
		p := uidPage{space: 1, block: block, mem: mem}
		for i := range perBlock {
			k, w := p.cell(i)
			w[0].Store(seal(k.Hi, k.Hi%3 == 0, saltOf(k)))
			w[1].Store(sealMax(k.Hi + 10))
			keys = append(keys, k)
		}
	}
	labelAsFormat2(a.region)
	if err := a.Close(false); err != nil {
		t.Fatal(err)
	}
	return keys
}

func TestFullArenaOfFormat2KeepsAllCounters(t *testing.T) {
	for _, perBlock := range []uint64{1, terms.BlockSize} {
		o := testOptions(nil)
		o.Path, o.MaxBytes = t.TempDir()+"/arena", 3<<20
		keys := fullArenaOfFormat2(t, o, perBlock)
		for range 2 {
			a := reopen(t, o)
			if st := a.Stats(); st.Keys != int64(len(keys))+1 || st.Limit > o.MaxBytes {
				t.Fatalf("%d keys became %+v", len(keys)+1, st)
			}
			for _, k := range keys {
				wantCell(t, ensure(t, a, k), terms.Seq(k.Hi), terms.Seq(k.Hi+10), k.Hi%3 == 0)
			}
			wantCell(t, ensure(t, a, name(t, "room")), 5, 10, false)
			if err := a.Close(false); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestArenaWithoutRoomForItsConversionStaysIntact(t *testing.T) {
	o := testOptions(region.NewHeap("heap", 3<<20))
	fullArenaOfFormat2(t, o, terms.BlockSize)
	a, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(false)
	for range 2 {
		if _, err := a.Previous(); !errors.As(err, new(*region.FullError)) {
			t.Fatalf("the conversion on a full file system: %v", err)
		}
	}
}

func TestArenaIsNotResumedDuringItsConversion(t *testing.T) {
	o := testOptions(region.NewHeap("heap", 2<<20))
	fullArenaOfFormat2(t, o, 1)
	a, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close(false)
	var during error
	a.owner.stored = sync.OnceFunc(func() { _, during = readHeader(o.Region) })
	if _, err := a.Previous(); err != nil {
		t.Fatal(err)
	}
	wantUntrusted(t, during, ReasonTorn)
}
