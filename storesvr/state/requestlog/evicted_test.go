package requestlog

import "testing"

// chunkOf returns a dropped chunk with counted IDs.
func chunkOf(ids ...uint64) []Chunk {
	var c Chunk
	for _, id := range ids {
		c.Entries = append(c.Entries, Entry{ID: [2]uint64{1: id}, Counted: true})
	}
	return []Chunk{c}
}

func TestMarkCoversOnlyLowerIDsOfItsRun(t *testing.T) {
	var v Evicted
	v.Add(chunkOf(0x7_0005, 0x7_0003, 0x2_ffff, 0xffff_ffff_ffff_0001), 1)
	v.Add([]Chunk{{Entries: []Entry{{ID: [2]uint64{1: 0x9_0005}}}}}, 1)
	for id, want := range map[uint64]bool{
		0x7_0000: true, 0x7_0005: true, 0x7_0006: false, 0x6_0001: false, 0x2_ffff: true, 0x3_0000: false,
		0xffff_ffff_ffff_0001: true, 0xffff_ffff_ffff_0002: false,
		0x9_0005: false, // it was not counted
	} {
		if v.covers(id) != want {
			t.Errorf("%#x: covered is %t", id, !want)
		}
	}
}

func TestMarksAreKeptForAnHourAndThenDropped(t *testing.T) {
	hour := marksKept.Milliseconds()
	var v Evicted
	v.Add(chunkOf(1<<countBits), hour)
	v.Add(chunkOf(2<<countBits), hour+1)
	v.Add(chunkOf(3<<countBits), 2*hour+1)
	if !v.covers(1 << countBits) {
		t.Error("a mark is lost after an hour")
	}
	v.Add(chunkOf(4<<countBits), 2*hour+2)
	if v.covers(1<<countBits) || !v.covers(2<<countBits) {
		t.Errorf("the marks are %#x", v.Marks())
	}
}

func TestMarksOfTheLatestRunsAreKeptInBoundedMemory(t *testing.T) {
	var v Evicted
	const runs = 3*marksMax + 1
	for run := range uint64(runs) {
		v.Add(chunkOf(run<<countBits), 1)
	}
	if n := len(v.Marks()); n > 2*marksMax || !v.covers((runs-marksMax)<<countBits) {
		t.Errorf("%d marks are kept", n)
	}
}

func TestCloneOfMarksIsIndependent(t *testing.T) {
	var v Evicted
	v.Add(chunkOf(1), 1)
	clone := v.Clone()
	v.Add(chunkOf(2), 1)
	if clone.covers(2) {
		t.Error("the clone has changed")
	}
}

func TestCountedFlagSurvivesEncoding(t *testing.T) {
	want := Entry{First: 1<<63 - 1, Count: 1, Counted: true}
	if got, err := ParseEntries(want.Append(nil)); err != nil || got[0] != want {
		t.Errorf("got %+v, %v", got, err)
	}
}
