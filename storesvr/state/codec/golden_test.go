package codec

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"reflect"
	"strconv"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Samples of the types that have a hand-written encoding, with every flag in use.
var (
	sampleName = terms.Key{Space: 2, Hi: 0x0102030405060708, Lo: 0x1112131415161718}
	sampleGaps = []state.Gap{
		{From: 3, To: 200, Cause: state.CauseMachineLoss, Epoch: 4, Merged: true},
		{From: 300, To: 400, Cause: state.CauseAdvance, Epoch: 5},
		{From: 500, To: 600, Cause: state.CauseRestore, Epoch: 6},
	}
	sampleRecords = []state.KeyedRecord{
		{Key: uid(42), Floor: 57, Bound: 57},
		{Key: sampleName, Floor: 600, Bound: 10600, Epoch: 7, Gaps: sampleGaps},
	}
	samplesSince2 = map[reflect.Type]any{
		resultsType: []state.OpResult{{Refusal: state.RefusedLower, Existed: true}},
		reflect.TypeFor[[]state.Op](): []state.Op{
			{Kind: state.OpAdvance, Epoch: 18, Key: uid(19), To: 20, Issued: true},
			{Kind: state.OpAdvance, Epoch: 21, Key: sampleName, IfNone: true, Issued: true, IfAbsent: true},
		},
	}
	samplesSince4 = map[reflect.Type]any{
		resultsType: []state.OpResult{{Floor: 22, Bound: 23, Replayed: true}, {Refusal: state.RefusedKind}, {Refusal: state.RefusedCount}},
		reflect.TypeFor[[]state.Op](): []state.Op{
			{Kind: state.OpAlloc, Key: sampleName, Step: 24, ID: [16]byte{25, 15: 26}},
			{Kind: state.OpAdvanceExact, Key: uid(27), To: 28, IfNone: true, Issued: true},
		},
	}
	samplesSince6 = map[reflect.Type]any{
		resultsType: []state.OpResult{{Packed: "29"}, {Backlog: 30}},
		reflect.TypeFor[[]state.Op](): []state.Op{
			{Kind: state.OpPack, Epoch: 31, Section: 32, Part: 33, Packed: "34"},
			{Kind: state.OpRelease, Epoch: 35, Section: 36, Next: 37, Keys: 38},
			{Kind: state.OpFetch, Epoch: 39, Section: 40, Part: 41},
			{Kind: state.OpSpill, Epoch: 42, Section: 43, Part: 44},
			{Kind: state.OpAccept, Epoch: 45, Section: 46, Keys: 47},
			{Kind: state.OpDecline, Epoch: 48, Section: 49},
		},
	}
	samplesSince7 = map[reflect.Type]any{
		reflect.TypeFor[[]state.Op](): []state.Op{{Kind: state.OpTakeOver, Epoch: 50, Section: 51, Key: terms.Key{Space: 52}, Step: 53}},
	}
	samples = map[reflect.Type]any{
		recordsType: sampleRecords,
		resultsType: []state.OpResult{
			{Refusal: state.RefusedEpoch, SectionEpoch: 9},
			{Floor: 600, Bound: 10600, GapFrom: 500, GapTo: 600, GapCause: state.CauseRestore, SectionEpoch: 7},
		},
		reflect.TypeFor[[]state.Op](): []state.Op{
			{Kind: state.OpReserve, Epoch: 1, Key: uid(42), Cur: 2, Step: 10000},
			{Kind: state.OpReserve, Epoch: 3, Key: sampleName, Cur: 4, Step: 10},
			{Kind: state.OpReleaseKey, Epoch: 5, Key: sampleName, Cur: 6},
			{Kind: state.OpRelease, Epoch: 7, Section: 8, Next: 9},
			{Kind: state.OpVacate, Move: 10, Part: 11},
			{Kind: state.OpAdvance, Epoch: 12, Key: uid(13), Cur: 14, To: 15},
			{Kind: state.OpAdvance, Epoch: 16, Key: sampleName, To: 17, IfNone: true},
		},
	}
)

// pinnedNames has the names under which the golden files know some fields. No encoding contains a name.
var pinnedNames = map[string]string{
	"Genesis.BootstrapID": "Founding", "Meta.Margins": "Raised", "Grant.Margins": "Raised", "Record.Margins": "Raised",
	"Record.GapAtFloor": "HoleAtFloor", "OpResult.GapFrom": "HoleFrom", "OpResult.GapTo": "HoleTo", "OpResult.GapCause": "HoleCause",
}

// sampler builds a sample value for one format version. Each field's value is derived from the
// field's name and position in the type.
type sampler struct {
	version int
	// The field names, in order. They reveal layout changes that leave the encoded bytes equal,
	// such as swapping two booleans.
	layout []byte
}

func (s *sampler) fill(v reflect.Value, path string) {
	s.layout = fmt.Appendf(s.layout, "%s %s\n", path, v.Kind())
	n := crc32.ChecksumIEEE([]byte(path))
	switch t := v.Type(); v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int64:
		v.SetInt(-int64(n%8000) - 1)
	case reflect.String:
		v.SetString(strconv.Itoa(int(n % 1000)))
	case reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		s.fill(v.Elem(), path)
	case reflect.Struct:
		for i := range t.NumField() {
			if int(fieldSince(t.Field(i))) <= s.version {
				s.fill(v.Field(i), path+"."+cmp.Or(pinnedNames[t.Name()+"."+t.Field(i).Name], t.Field(i).Name))
			}
		}
	case reflect.Array:
		s.fill(v.Index(0), path)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
		s.fill(v.Index(0), path)
		if sample, ok := samples[t]; ok {
			v.Set(reflect.ValueOf(sample))
		}
		if more, ok := samplesSince2[t]; ok && s.version >= 2 {
			v.Set(reflect.AppendSlice(v, reflect.ValueOf(more)))
		}
		if more, ok := samplesSince4[t]; ok && s.version >= 4 {
			v.Set(reflect.AppendSlice(v, reflect.ValueOf(more)))
		}
		if more, ok := samplesSince6[t]; ok && s.version >= 6 {
			v.Set(reflect.AppendSlice(v, reflect.ValueOf(more)))
		}
		if more, ok := samplesSince7[t]; ok && s.version >= 7 {
			v.Set(reflect.AppendSlice(v, reflect.ValueOf(more)))
		}
	case reflect.Map:
		key, value := reflect.New(t.Key()).Elem(), reflect.New(t.Elem()).Elem()
		s.fill(key, path+".key")
		s.fill(value, path)
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(key, value)
	default:
		v.SetUint(uint64(n%255) + 1)
	}
}

// sampleOf returns a T with every field set, and checks T's field layout against the golden file.
func sampleOf[T any](g *testenv.Golden, version int, like T) T {
	v, s := reflect.New(reflect.TypeOf(like)).Elem(), sampler{version: version}
	s.fill(v, "")
	if c, ok := v.Addr().Interface().(*state.SetVersion); ok {
		c.Version = uint32(version)
	}
	g.Check(v.Type().Name()+".layout", binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(s.layout)))
	return v.Interface().(T)
}

func pin[T any](t *testing.T, g *testenv.Golden, version int, like T, enc func([]byte, T) []byte, dec func([]byte) (T, error)) {
	t.Helper()
	want := sampleOf(g, version, like)
	got, err := dec(g.Check(reflect.TypeOf(like).Name(), enc(nil, want)))
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("pinned bytes decode to %+v, %v; want %+v", got, err, want)
	}
}

// decodeUnchecked decodes a value without checking its invariants, which a generated sample does
// not satisfy.
func decodeUnchecked[T any](b []byte) (v T, err error) {
	err = decode("sample", b, &v)
	return v, err
}

func TestGoldenCommandAndMetadataEncodingsAreUnchanged(t *testing.T) {
	for version := 1; version <= state.MaxVersion; version++ {
		g := testenv.OpenGolden(t, fmt.Sprintf("version%d", version))
		for _, c := range commands {
			if c != nil && int(commandSince(c)) <= version {
				pin(t, g, version, c, EncodeCommand, DecodeCommand)
			}
		}
		pin(t, g, version, state.Reply{}, EncodeReply, DecodeReply)
		pin(t, g, version, state.Meta{}, func(b []byte, m state.Meta) []byte { return EncodeMeta(b, &m) }, decodeUnchecked)
		pin(t, g, version, sets.Published{}, func(b []byte, p sets.Published) []byte { return EncodePublished(b, &p) }, decodeUnchecked)
		sampleOf(g, version, state.Record{})
	}
}

func TestEachOperationDecodesInABatchOfItsOwn(t *testing.T) {
	for kind := state.OpReserve; kind <= state.OpTakeOver; kind++ {
		want := state.Batch{Ops: []state.Op{{Kind: kind}}}
		if got, err := DecodeCommand(EncodeCommand(nil, want)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("kind %d: decoded %+v, %v", kind, got, err)
		}
	}
}

func TestGoldenRecordEncodingsAreUnchanged(t *testing.T) {
	g := testenv.OpenGolden(t, "records")
	for _, c := range []struct {
		name string
		rec  state.Record
		gaps []state.Gap
	}{
		{"released", state.Record{Floor: 57, Bound: 57}, nil},
		{"moved", state.Record{Floor: 57, Bound: 57, Moved: true}, nil},
		{"reserved", state.Record{Floor: 600, Bound: 10600, Epoch: 7, Margins: 100, GapAtFloor: true}, sampleGaps},
	} {
		rec, gaps, err := DecodeRecord(g.Check(c.name, EncodeRecord(nil, c.rec, c.gaps)))
		if err != nil || rec != c.rec || !reflect.DeepEqual(gaps, c.gaps) {
			t.Errorf("%s: decoded %+v, %+v, %v", c.name, rec, gaps, err)
		}
		g.Check(c.name+".hash", binary.BigEndian.AppendUint64(nil, HashRecord(sampleName, c.rec, c.gaps)))
	}
	page, err := DecodeRecords(g.Check("page", EncodeRecords(nil, sampleRecords)))
	if err != nil || !reflect.DeepEqual(page, sampleRecords) {
		t.Errorf("page: decoded %+v, %v", page, err)
	}
	g.Check("page.digest", binary.BigEndian.AppendUint64(nil, Digest(sampleRecords)))
}

func bytesOf[T ~uint8](values ...T) (b []byte) {
	for _, v := range values {
		b = append(b, byte(v))
	}
	return b
}

func TestGoldenEnumValuesAreUnchanged(t *testing.T) {
	g := testenv.OpenGolden(t, "enumerations")
	g.Check("Role", bytesOf(access.Read, access.Allocate, access.Operate, access.Admin))
	g.Check("Kind", bytesOf(terms.KindUID, terms.KindName))
	g.Check("OutPhase", bytesOf(state.OutFrozen, state.OutSealed, state.OutThawed, state.OutGone))
	g.Check("InPhase", bytesOf(state.InImporting, state.InActive, state.InDiscarded))
	g.Check("MoveState", bytesOf(sets.MoveRunning, sets.MoveAborting, sets.MoveDone, sets.MoveAborted))
	g.Check("PartState", bytesOf(sets.PartNone, sets.PartOpen, sets.PartCommitted, sets.PartAborted))
	g.Check("Refusal", bytesOf(
		state.OK, state.RefusedNotBootstrapped, state.RefusedBootstrapped, state.RefusedSession, state.RefusedIncarnation,
		state.RefusedOldBatch, state.RefusedNotOwner, state.RefusedEpoch, state.RefusedCur, state.RefusedExhausted,
		state.RefusedHeld, state.RefusedLower, state.RefusedInvalid, state.RefusedRange, state.RefusedFrozen,
		state.RefusedSealed, state.RefusedThawed, state.RefusedWaiting, state.RefusedOldPart, state.RefusedDirectory,
		state.RefusedClosed, state.RefusedOpen, state.RefusedOldArena, state.RefusedOldStore, state.RefusedLease))
}

// Key encodings must never change, because an existing key would look new and its counter would
// restart at 1.
func TestGoldenKeyEncodingsAreUnchanged(t *testing.T) {
	g := testenv.OpenGolden(t, "keys")
	uids, names := terms.Space{ID: 1, Name: "uid", Kind: terms.KindUID, MaxUID: 1 << 63}, terms.DefaultSpaces()[1]
	for _, c := range []struct {
		space terms.Space
		text  string
	}{{uids, "42"}, {uids, "4294967295"}, {uids, "4294967296"}, {names, "si_1_2"}, {names, "群聊:7"}} {
		k, err := c.space.Parse(c.text)
		if err != nil {
			t.Fatal(err)
		}
		g.Check(c.text, binary.BigEndian.AppendUint32(putKey(nil, k), uint32(k.Section(1024))))
	}
}
