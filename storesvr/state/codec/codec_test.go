package codec

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"reflect"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// roundTrip checks that a value survives encoding and decoding, and that the encoder appends to its
// buffer. A truncated or padded encoding must be rejected with a typed error.
func roundTrip[T any](t *rapid.T, v T, enc func([]byte, T) []byte, dec func([]byte) (T, error)) {
	b := enc([]byte("prefix"), v)
	if string(b[:6]) != "prefix" {
		t.Fatal("encoding does not append")
	}
	b = b[6:]
	got, err := dec(b)
	if err != nil {
		t.Fatalf("%+v: %v", v, err)
	}
	if !reflect.DeepEqual(got, v) {
		t.Fatalf("encoded %+v\ndecoded %+v", v, got)
	}
	for _, bad := range [][]byte{b[:rapid.IntRange(0, len(b)-1).Draw(t, "cut")], append(b, 0)} {
		var ce *pack.Error
		if _, err := dec(bad); !errors.As(err, &ce) {
			t.Fatalf("%d of %d bytes: error %v, want a *pack.Error", len(bad), len(b), err)
		}
	}
}

func TestEncodingsRoundTrip(t *testing.T) {
	t.Run("command", property.MakeCheck(func(t *rapid.T) {
		roundTrip(t, genAnyCommand.Draw(t, "command"), EncodeCommand, DecodeCommand)
	}))
	t.Run("reply", property.MakeCheck(func(t *rapid.T) {
		roundTrip(t, genReply.Draw(t, "reply"), EncodeReply, DecodeReply)
	}))
	t.Run("record", property.MakeCheck(func(t *rapid.T) {
		rec := state.Record{Floor: genSeq.Draw(t, "floor"), Epoch: genEpoch.Draw(t, "epoch"), GapAtFloor: rapid.Bool().Draw(t, "gap")}
		rec.Bound = rec.Floor
		if rec.Epoch != 0 {
			rec.Bound = terms.Seq(rapid.Uint64Range(uint64(rec.Floor), uint64(terms.MaxSeq)).Draw(t, "bound"))
		}
		rec.Moved, rec.Margins = rapid.Bool().Draw(t, "moved"), genSeq.Draw(t, "raised")
		type kept struct {
			rec  state.Record
			gaps []state.Gap
		}
		roundTrip(t, kept{rec, genGaps.Draw(t, "gaps")}, func(b []byte, k kept) []byte { return EncodeRecord(b, k.rec, k.gaps) }, func(b []byte) (k kept, err error) {
			k.rec, k.gaps, err = DecodeRecord(b)
			return k, err
		})
	}))
	t.Run("records", property.MakeCheck(func(t *rapid.T) {
		roundTrip(t, someOf(t, genKeyed), EncodeRecords, DecodeRecords)
	}))
	t.Run("a map", property.MakeCheck(func(t *rapid.T) {
		roundTrip(t, genPublished.Draw(t, "map"), func(b []byte, p sets.Published) []byte { return EncodePublished(b, &p) }, DecodePublished)
	}))
}

func TestDecodersRejectMalformedInput(t *testing.T) {
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}
	command := func(b []byte) error { _, err := DecodeCommand(b); return err }
	reply := func(b []byte) error { _, err := DecodeReply(b); return err }
	record := func(b []byte) error { _, _, err := DecodeRecord(b); return err }
	meta := func(b []byte) error { _, err := DecodeMeta(b); return err }
	emptyReply := EncodeReply(nil, state.Reply{})
	// Build invalid metadata, in which a section is owned by a session that does not exist.
	s := state.New(state.NewMapKeys())
	s.Apply(1, state.Genesis{Cluster: "c", ClusterID: "i", Set: "s", Sections: 1, Spaces: terms.DefaultSpaces()}.OwningAll())
	s.Meta.Sections[0].Owner = 7

	tests := []struct {
		name   string
		decode func([]byte) error
		input  []byte
	}{
		{"nothing", command, nil},
		{"a newer format", command, []byte{state.MaxVersion + 1, tagBatch, 1, 1, 1, 0, 0}},
		{"a command before its version", command, []byte{1, tags[reflect.TypeFor[state.SetKey]()], 0}},
		{"an unknown command", command, []byte{1, 199}},
		{"an unknown op", command, []byte{1, tagBatch, 1, 1, 1, 0, 1, 7, 1, 0, 0}},
		{"a release with a fingerprint", command, []byte{1, tagBatch, 1, 1, 1, 0, 1, opFingerprint | 3, 1, 0, 0}},
		{"more ops than bytes", command, append([]byte{1, tagBatch, 1, 1, 1, 0}, huge...)},
		{"more text than bytes", command, append([]byte{1, tags[reflect.TypeFor[state.DropStore]()]}, huge...)},
		{"a bool of 2", command, []byte{1, tags[reflect.TypeFor[state.Leave]()], 1, 1, 2}},
		{"an incarnation over 32 bits", command, append([]byte{1, tags[reflect.TypeFor[state.Expire]()], 1}, huge...)},
		{"a margin past the last number", command, append([]byte{1, tags[reflect.TypeFor[state.Reopen]()]}, append(bytes.Repeat([]byte{0xff}, 9), 1)...)},
		{"more results than bytes", reply, append(emptyReply[:len(emptyReply)-3:len(emptyReply)-3], huge...)},
		{"a gap that is none", reply, append(emptyReply[:len(emptyReply)-3:len(emptyReply)-3], 1, resultGap, 1, 1, 1, 5, 4, 1, 0, 0)},
		{"unknown result flags", reply, append(emptyReply[:len(emptyReply)-3:len(emptyReply)-3], 1, 0x40, 1, 1, 1, 0, 0)},
		{"unknown record flags", record, []byte{16, 0, 0, 0}},
		{"a bound past the last number", record, append([]byte{0, 1}, append(huge, 1)...)},
		{"numbers at risk without an epoch", record, []byte{0, 5, 5, 0}},
		{"a gap at zero", record, []byte{recordGaps, 0, 0, 0, 1, 0, 1, 1, 1, 0}},
		{"more gaps than bytes", record, append([]byte{recordGaps, 0, 0, 0}, huge...)},
		{"an owner that is not there", meta, EncodeMeta(nil, &s.Meta)},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			var ce *pack.Error
			if err := tt.decode(tt.input); !errors.As(err, &ce) {
				t.Errorf("got %v, want a *pack.Error", err)
			} else if ce.Offset < 0 || ce.Offset > len(tt.input) || ce.Problem == "" || ce.What == "" {
				t.Errorf("%+v does not say where and what", *ce)
			}
		})
	}
}

// These bytes must never change, because existing logs and snapshots must stay readable.
func TestBatchAndRecordEncodingsAreStable(t *testing.T) {
	b := EncodeCommand(nil, state.Batch{Session: 7, Incarnation: 2, Seq: 300, Ops: []state.Op{
		{Kind: state.OpReserve, Epoch: 3, Key: terms.Key{Space: 1, Hi: 42}, Cur: 57, Step: 10_000},
		{Kind: state.OpReleaseKey, Epoch: 3, Key: terms.Key{Space: 2, Hi: 1, Lo: 2}, Cur: 9},
		{Kind: state.OpRelease, Epoch: 3, Section: 5, Next: 8},
	}})
	const want = "01010702ac020003" + "0103012a39904e" + "12030200000000000000010000000000000002" + "09" + "03030508"
	if got := fmt.Sprintf("%x", b); got != want {
		t.Errorf("batch is encoded as\n%s, was\n%s", got, want)
	}
	gaps := []state.Gap{{From: 58, To: 157, Cause: state.CauseMachineLoss, Epoch: 2}, {From: 200, To: 200, Cause: state.CauseAdvance, Epoch: 3, Merged: true}}
	if got := fmt.Sprintf("%x", EncodeRecord(nil, state.Record{Floor: 200, Bound: 10_200, Epoch: 3, GapAtFloor: true}, gaps)); got != "09c801904e03023a630102002b00020301" {
		t.Errorf("record is encoded as %s", got)
	}
}

func bigBatch() state.Batch {
	b := state.Batch{Session: 1, Incarnation: 1, Seq: 1}
	for i := range uint64(4096) {
		b.Ops = append(b.Ops, state.Op{Kind: state.OpReserve, Epoch: 1, Key: uid(i * 977), Step: 10_000})
	}
	return b
}

func BenchmarkBatchOf4096(b *testing.B) {
	batch := bigBatch()
	encoded := EncodeCommand(nil, batch)
	b.Run("encode", func(b *testing.B) {
		b.ReportAllocs()
		buf := make([]byte, 0, len(encoded))
		for b.Loop() {
			buf = EncodeCommand(buf[:0], batch)
		}
	})
	b.Run("decode", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := DecodeCommand(encoded); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("apply", func(b *testing.B) {
		b.ReportAllocs()
		s := state.New(state.NewMapKeys())
		s.Apply(1, state.Genesis{Cluster: "c", ClusterID: "i", Set: "s", Sections: 1024, Spaces: terms.DefaultSpaces()}.OwningAll())
		s.Apply(2, state.Register{Node: "a", Addr: "x"})
		var as []state.Assignment
		for sec := range terms.Section(1024) {
			as = append(as, state.Assignment{Section: sec, To: 1})
		}
		s.Apply(3, state.Assign{Assignments: as})
		for b.Loop() {
			if r := s.Apply(4, batch); r.Results[0].Refusal != state.OK {
				b.Fatal(r.Refusal, r.Results[0])
			}
			batch.Seq++
		}
	})
}

func TestMigrationCommandEncodingsAreStable(t *testing.T) {
	r := sets.Range{Space: 1, Lo: 256, Last: 511}
	for want, c := range map[string]state.Command{
		"0112030201" + "8002" + "ff03" + "0162": state.Freeze{Move: 3, Part: 2, Range: r, To: "b"},
		"0113030201":                            state.Thaw{Move: 3, Part: 2, Forced: true},
		"0116030201" + "8002ff03" + "0161" + "0100018002" + "39" + "00": state.Import{Move: 3, Part: 2, Range: r, From: "a", Records: []state.KeyedRecord{{Key: uid(256), Floor: 57, Bound: 57}}},
	} {
		if got := hex.EncodeToString(EncodeCommand(nil, c)); got != want {
			t.Errorf("%T is encoded as %s, was %s", c, got, want)
		}
	}
}

func uid(n uint64) terms.Key { return terms.Key{Space: 1, Hi: n} }
