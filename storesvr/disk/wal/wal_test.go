package wal

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

var must = testenv.Must

const pagePayload = pageSectors * payloadBytes

// fixture is a file together with what its owner knows.
type fixture struct {
	t      *testing.T
	path   string
	file   *File
	random *rand.Rand
	// drained is the cursor that raft.db would hold, and records are the acknowledged ones after it.
	drained Cursor
	records [][]byte
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, path: filepath.Join(t.TempDir(), format.WALFile), random: rand.New(rand.NewPCG(1, 2))}
	start, err := Create(f.path)
	must(t, err)
	f.open(start)
	return f
}

func (f *fixture) open(at Cursor) {
	file, err := Open(f.path, at)
	must(f.t, err)
	f.t.Cleanup(func() { file.Close() })
	file.sync = func(*os.File) error { return nil } // The tests decide themselves what a power cut leaves.
	f.file, f.drained, f.records = file, at, nil
}

func (f *fixture) append(length int) {
	f.t.Helper()
	if !f.file.Fits(length, f.drained) {
		f.t.Fatalf("a record of %d bytes does not fit", length)
	}
	record := bytes.Repeat([]byte{byte(f.random.Uint32())}, length)
	_, err := f.file.Append(record)
	must(f.t, err)
	f.records = append(f.records, record)
}

func (f *fixture) drain() { f.drained, f.records = f.file.end, nil }

// skip appends and drains the given number of pages.
func (f *fixture) skip(pages int) {
	for ; pages > 0; pages -= min(pages, 100) {
		f.append(min(pages, 100) * pagePayload)
		f.drain()
	}
}

func (f *fixture) contents() []byte {
	b, err := os.ReadFile(f.path)
	must(f.t, err)
	return b
}

func (f *fixture) overwrite(offset int, b []byte) {
	_, err := f.file.file.WriteAt(b, int64(offset))
	must(f.t, err)
}

// appendTorn appends a record, of which only the chosen sectors reach the disk.
func (f *fixture) appendTorn(length int, written func(sector int) bool) {
	before, start := f.contents(), f.file.end.Next
	f.append(length)
	whole := true
	for position := start; position < f.file.end.Next; position++ {
		if offset := offsetOf(position); !written(int(position - start)) {
			f.overwrite(offset, before[offset:offset+sectorBytes])
			whole = false
		}
	}
	if !whole {
		f.records = f.records[:len(f.records)-1]
	}
}

// restart checks that the file has exactly the expected records, and opens it again.
func (f *fixture) restart() {
	f.t.Helper()
	got, resume, err := Read(f.path, f.drained)
	must(f.t, err)
	if !slices.EqualFunc(got, f.records, bytes.Equal) {
		f.t.Fatalf("read %d records, which are not the %d that were written", len(got), len(f.records))
	}
	must(f.t, f.file.Close())
	f.open(resume)
}

func (f *fixture) expectCorrupt(from Cursor, text string) {
	f.t.Helper()
	_, _, err := Read(f.path, from)
	var corrupt *format.CorruptError
	if !errors.As(err, &corrupt) || corrupt.Path != f.path || !strings.Contains(err.Error(), text) {
		f.t.Fatalf("got %v, want corruption of the file with %q", err, text)
	}
}

func TestRecordsOfAnySizeAreReadBackOverSeveralLaps(t *testing.T) {
	f := newFixture(t)
	largest := recordSectorsMax * payloadBytes
	for f.file.end.Next < 4*fileSectors {
		for _, length := range []int{0, 1, payloadBytes, pagePayload, pagePayload + 1, f.random.IntN(largest), largest} {
			f.append(length)
		}
		f.restart()
	}
	if f.file.Fits(largest+1, f.drained) {
		t.Error("a record above the limit fits")
	}
}

func TestFullFileTakesNoRecordUntilItIsDrained(t *testing.T) {
	f := newFixture(t)
	f.skip(3)
	for f.file.Fits(1, f.drained) {
		f.append(1)
	}
	if len(f.records) != fileBytes/pageBytes {
		t.Errorf("the file is full after %d records", len(f.records))
	}
	f.restart()
	f.append(1)
	f.restart()
}

func TestEverySubsetOfATornRecordIsDropped(t *testing.T) {
	testenv.Slow(t)
	f := newFixture(t)
	for subset := range 1 << pageSectors {
		f.skip(9) // With this, the test covers three laps.
		f.append(100)
		f.appendTorn(pagePayload, func(sector int) bool { return subset&(1<<sector) != 0 })
		f.restart()
	}
}

func TestRemainsOfATornRecordNeverCompleteTheNextOne(t *testing.T) {
	f := newFixture(t)
	f.skip(fileBytes/pageBytes - 2) // The first records wrap around the end of the file.
	for range 10 {
		pages := 1 + f.random.IntN(4)
		lost := make([]bool, pages*pageSectors)
		for i := range lost {
			lost[i] = i%3 == 0
		}
		f.random.Shuffle(len(lost), func(i, j int) { lost[i], lost[j] = lost[j], lost[i] })
		f.appendTorn(pages*pagePayload, func(sector int) bool { return !lost[sector] })
		f.restart()
		f.appendTorn(pages*pagePayload, func(sector int) bool { return lost[sector] })
		f.restart()
		f.append(1)
	}
	f.restart()
}

func TestEveryBitFlipInASectorIsDetected(t *testing.T) {
	b := appendSector(nil, header{file: 7, position: fileSectors, start: fileSectors, length: 3}, []byte("abc"))
	testenv.OpenGolden(t, "wal").Check("sector", b)
	for bit := range len(b) * 8 {
		b[bit/8] ^= 1 << (bit % 8)
		if _, valid := decodeSector(b); valid {
			t.Fatalf("bit %d goes unnoticed", bit)
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	if _, valid := decodeSector(make([]byte, sectorBytes)); valid {
		t.Error("a zeroed sector is valid")
	}
}

func TestEveryBitFlipIsDetectedInEverySector(t *testing.T) {
	testenv.Slow(t)
	f := newFixture(t)
	f.skip(2)
	f.append(3 * pagePayload)
	f.append(1)
	b := f.contents()
	for offset := 0; offset < fileBytes; offset += sectorBytes {
		at, bit := offset+f.random.IntN(sectorBytes), byte(1)<<f.random.IntN(8)
		b[at] ^= bit
		if r, err := decodeRing(f.path, b); err != nil || !errors.As(r.damage, new(*format.CorruptError)) {
			t.Fatalf("a flip in byte %d: %v", at, err)
		}
		b[at] ^= bit
	}
}

func TestDamageIsRefused(t *testing.T) {
	for name, test := range map[string]func(f *fixture){
		"a flipped bit in the last record": func(f *fixture) {
			at := offsetOf(f.file.end.Next-pageSectors) + headerBytes
			f.overwrite(at, []byte{f.contents()[at] ^ 1})
			f.expectCorrupt(f.drained, "checksum")
		},
		"a short file": func(f *fixture) {
			must(f.t, os.Truncate(f.path, fileBytes-pageBytes))
			f.expectCorrupt(f.drained, "size")
		},
		"a long file": func(f *fixture) {
			f.overwrite(fileBytes, []byte{0})
			f.expectCorrupt(f.drained, "size")
		},
		"a misplaced sector": func(f *fixture) {
			f.overwrite(offsetOf(f.file.end.Next-1), f.contents()[:sectorBytes])
			f.expectCorrupt(f.drained, "another place")
		},
		"a sector of another file": func(f *fixture) {
			at := offsetOf(f.file.end.Next - 1)
			f.overwrite(at, newFixture(f.t).contents()[at:at+sectorBytes])
			f.expectCorrupt(f.drained, "another place")
		},
		"another node's file": func(f *fixture) {
			other := newFixture(f.t)
			other.skip(5)
			f.overwrite(0, other.contents())
			f.expectCorrupt(f.drained, "does not belong")
		},
		"records that raft.db knows nothing of": func(f *fixture) {
			f.expectCorrupt(Cursor{}, "does not belong")
		},
		"an old copy": func(f *fixture) {
			old := f.contents()
			f.skip(1)
			f.overwrite(0, old)
			f.expectCorrupt(f.drained, "older than")
		},
		"a lost write before the last record": func(f *fixture) {
			f.appendTorn(1, func(sector int) bool { return sector != 5 })
			f.append(1)
			f.expectCorrupt(f.drained, "a later one exists")
		},
		"a cursor that the file has lapped": func(f *fixture) {
			old := f.drained
			f.skip(fileBytes / pageBytes)
			f.expectCorrupt(old, "a later one exists")
		},
		"a missing file": func(f *fixture) {
			must(f.t, os.Remove(f.path))
			var missing *format.MissingError
			if _, _, err := Read(f.path, f.drained); !errors.As(err, &missing) || missing.Path != f.path {
				f.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.skip(2)
			f.append(100)
			test(f)
		})
	}
}

func TestUnusedFileNeedNotBeNamed(t *testing.T) {
	records, resume, err := Read(newFixture(t).path, Cursor{})
	if err != nil || len(records) > 0 || resume != (Cursor{}) {
		t.Errorf("%d records, %+v, %v", len(records), resume, err)
	}
}

// After a failed sync, a restart reads the record from the kernel's cache, and a later power cut loses it.
func TestRecordThatWasReadFromTheCacheMayVanishLater(t *testing.T) {
	f := newFixture(t)
	f.skip(1)
	onDisk := f.contents()
	f.append(1)
	f.restart()
	f.overwrite(0, onDisk)
	f.restart()
}

func TestAppendSyncsOnceAfterItHasWrittenTheRecord(t *testing.T) {
	f := newFixture(t)
	f.skip(fileBytes/pageBytes - 1) // The record needs two writes.
	syncs := 0
	f.file.sync = func(*os.File) error {
		syncs++
		if records, _, err := Read(f.path, f.drained); err != nil || len(records) != 1 {
			t.Errorf("%d records at the sync: %v", len(records), err)
		}
		return nil
	}
	f.append(2 * pagePayload)
	if syncs != 1 {
		t.Errorf("%d syncs", syncs)
	}
}

func TestFailedSyncNamesTheFile(t *testing.T) {
	f := newFixture(t)
	f.file.sync = func(*os.File) error { return syscall.EIO }
	var failed *format.IOError
	if _, err := f.file.Append(nil); !errors.As(err, &failed) || failed.Path != f.path || !errors.Is(err, syscall.EIO) {
		t.Error(err)
	}
}

// A closed descriptor cannot be synced, so only a sync that reaches the kernel fails.
func TestOpenedFileReallySyncs(t *testing.T) {
	f := newFixture(t)
	file, err := Open(f.path, f.drained)
	must(t, err)
	must(t, file.sync(file.file))
	must(t, file.Close())
	if file.sync(file.file) == nil {
		t.Error("the sync does nothing")
	}
}

func TestSalvageAcceptsDamageOnlyOutsideTheAcknowledgedRecords(t *testing.T) {
	f := newFixture(t)
	f.skip(fileBytes/pageBytes - 1) // The records wrap around the end of the file.
	expect := func(position uint64, sectors int, readable bool) {
		t.Helper()
		at := offsetOf(position)
		before := f.contents()[at : at+sectors*sectorBytes]
		f.overwrite(at, make([]byte, len(before)))
		defer f.overwrite(at, before)
		f.expectCorrupt(f.drained, "checksum")
		got, _, err := Salvage(f.path, f.drained)
		if readable && (err != nil || !slices.EqualFunc(got, f.records, bytes.Equal)) {
			t.Errorf("damage at %d: %d records, %v", position, len(got), err)
		} else if !readable && !errors.As(err, new(*format.CorruptError)) {
			t.Errorf("damage at %d, which may hide a record: %v", position, err)
		}
	}
	first := f.drained.Next
	expect(first-pageSectors, pageSectors, true) // The file ends with this drained record.
	f.append(1)
	f.append(2 * pagePayload)
	end := f.file.end.Next
	for position := first - 2; position < end+pageSectors+2; position++ {
		expect(position, 1, position < first || position >= end)
	}
	expect(end, pageSectors, false)
	f.appendTorn(2*pagePayload, func(sector int) bool { return sector != pageSectors+1 })
	expect(end+2, 1, true)
	expect(end+pageSectors+1, 1, false) // This sector was the only sign that the record is torn.
}
