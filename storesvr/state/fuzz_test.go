package state_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	. "github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// fuzzDecoder checks that a decoder either rejects its input with a typed error or returns a value
// with a stable encoding.
func fuzzDecoder[T any](f *testing.F, enc func([]byte, T) []byte, dec func([]byte) (T, error)) {
	f.Fuzz(func(t *testing.T, b []byte) {
		v, err := dec(b)
		if err != nil {
			if _, ok := errors.AsType[*pack.Error](err); !ok {
				t.Fatalf("error %T is not a *pack.Error", err)
			}
			return
		}
		once := enc(nil, v)
		again, err := dec(once)
		if err != nil {
			t.Fatalf("own encoding refused: %v", err)
		}
		if twice := enc(nil, again); !bytes.Equal(once, twice) {
			t.Fatalf("encoding is not stable:\n%x\n%x", once, twice)
		}
	})
}

func FuzzDecodeCommand(f *testing.F) {
	for _, c := range sampleCommands() {
		f.Add(codec.EncodeCommand(nil, c))
	}
	fuzzDecoder(f, codec.EncodeCommand, codec.DecodeCommand)
}

func FuzzDecodeReply(f *testing.F) {
	s := New(NewMapKeys())
	for i, c := range sampleCommands() {
		f.Add(codec.EncodeReply(nil, s.Apply(uint64(i), c)))
	}
	fuzzDecoder(f, codec.EncodeReply, codec.DecodeReply)
}

func FuzzDecodeMeta(f *testing.F) {
	s := New(NewMapKeys())
	for i, c := range sampleCommands() {
		s.Apply(uint64(i), c)
		f.Add(codec.EncodeMeta(nil, &s.Meta))
	}
	fuzzDecoder(f, func(b []byte, m Meta) []byte { return codec.EncodeMeta(b, &m) }, codec.DecodeMeta)
}

func FuzzDecodePublished(f *testing.F) {
	f.Add(codec.EncodePublished(nil, &sets.Published{}))
	f.Add(codec.EncodePublished(nil, &sets.NewDirectory("s1", terms.DefaultSpaces()).Published))
	fuzzDecoder(f, func(b []byte, p sets.Published) []byte { return codec.EncodePublished(b, &p) }, codec.DecodePublished)
}

func FuzzDecodeRecord(f *testing.F) {
	type kept struct {
		rec  Record
		gaps []Gap
	}
	enc := func(b []byte, k kept) []byte { return codec.EncodeRecord(b, k.rec, k.gaps) }
	gaps := []Gap{{From: 1, To: 9, Cause: CauseAdvance}, {From: 20, To: 20, Cause: CauseMachineLoss, Epoch: 9}}
	f.Add(enc(nil, kept{}))
	f.Add(enc(nil, kept{Record{Floor: 57, Bound: 10_057, Epoch: 3}, gaps}))
	f.Add(enc(nil, kept{Record{Floor: 57, Bound: 10_057, Epoch: 3, Margins: 1000}, nil}))
	fuzzDecoder(f, enc, func(b []byte) (k kept, err error) {
		k.rec, k.gaps, err = codec.DecodeRecord(b)
		return k, err
	})
}

func FuzzDecodeRecords(f *testing.F) {
	f.Add(codec.EncodeRecords(nil, []KeyedRecord{
		{Key: uid(5), Floor: 57, Bound: 57, Gaps: []Gap{{From: 1, To: 9, Cause: CauseAdvance}}},
		{Key: terms.Key{Space: 2, Hi: 1, Lo: 2}, Floor: 1, Bound: 11, Epoch: 3},
	}))
	fuzzDecoder(f, codec.EncodeRecords, codec.DecodeRecords)
}

// FuzzApply applies an arbitrary list of commands, each prefixed with a two-byte length. It checks
// the invariants after each command, that a rejected command changes nothing, and that the replies
// and the final state can be encoded and decoded.
func FuzzApply(f *testing.F) {
	var play []byte
	for _, c := range sampleCommands() {
		play = appendFramed(play, c)
	}
	f.Add(play)
	f.Fuzz(func(t *testing.T, b []byte) {
		s := New(NewMapKeys())
		s.Apply(1, sampleCommands()[0])
		for index := uint64(2); len(b) >= 2; index++ {
			n := min(int(binary.BigEndian.Uint16(b)), len(b)-2)
			c, err := codec.DecodeCommand(b[2 : 2+n])
			b = b[2+n:]
			if err != nil {
				continue
			}
			before := codec.EncodeMeta(nil, &s.Meta)
			reply := s.Apply(index, c)
			if err := Check(s); err != nil {
				t.Fatalf("after %+v: %v", c, err)
			}
			if reply.Refusal != OK && reply.Refusal != RefusedOldStore && !bytes.Equal(before, codec.EncodeMeta(nil, &s.Meta)) {
				t.Fatalf("%+v was refused (%v), but changed the state", c, reply.Refusal)
			}
			if _, err := codec.DecodeReply(codec.EncodeReply(nil, reply)); err != nil {
				t.Fatalf("reply %+v: %v", reply, err)
			}
		}
		if _, err := codec.DecodeMeta(codec.EncodeMeta(nil, &s.Meta)); err != nil {
			t.Fatal(err)
		}
	})
}

func appendFramed(b []byte, c Command) []byte {
	e := codec.EncodeCommand(nil, c)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(e))), e...)
}

// sampleCommands returns a short cluster history that covers most kinds of command.
func sampleCommands() []Command {
	key, name := uid(5), terms.Key{Space: 2, Hi: 1, Lo: 2}
	part := sets.Range{Space: 1, Last: 511}
	return []Command{
		Genesis{Cluster: "c", ClusterID: "i", Set: "s", Sections: 2, Spaces: terms.DefaultSpaces()}.OwningAll(),
		PutStore{StoreNode{ID: "s1", RaftAddr: "r:1", RPCAddr: "g:1"}},
		Register{Node: "a", Addr: "a:1"},
		Register{Node: "b", Addr: "b:1"},
		Assign{[]Assignment{{0, 1}, {1, 2}}},
		Batch{Session: 1, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpAdvance, Epoch: 1, Key: name, To: 100}}},
		Batch{Session: 1, Incarnation: 1, Seq: 2, Ops: []Op{
			{Kind: OpReserve, Epoch: 1, Key: key, Step: 100},
			{Kind: OpReserve, Epoch: 1, Key: name, Step: 100},
		}},
		Batch{Session: 1, Incarnation: 1, Seq: 3, Acked: 2, Ops: []Op{
			{Kind: OpReserve, Epoch: 1, Key: key, Cur: 57, Step: 100},
			{Kind: OpReleaseKey, Epoch: 1, Key: key, Cur: 60},
		}},
		Resume{Session: 1, From: 1, Addr: "a:2", Acked: 2, Sent: 3},
		Expire{Session: 1, Incarnation: 2},
		Assign{[]Assignment{{0, 2}}},
		Batch{Session: 2, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpReserve, Epoch: 2, Key: name, Step: 7}}},
		Settle{Section: 0, Epoch: 1, Keys: []terms.Key{key, name}, Done: true},
		SetDraining{Node: "b", Draining: true},
		Leave{Session: 2, Incarnation: 1},
		Batch{Session: 2, Incarnation: 1, Seq: 2, Ops: []Op{
			{Kind: OpReleaseKey, Epoch: 2, Key: name, Cur: 201},
			{Kind: OpRelease, Epoch: 2, Section: 0},
			{Kind: OpRelease, Epoch: 1, Section: 1, Next: 2},
		}},
		Leave{Session: 2, Incarnation: 1, Done: true},
		DropStore{ID: "s1"},
		AddSpace{terms.Space{Name: "more", Kind: terms.KindName}},
		CreateSet{Name: "t", Stores: []string{"t:1"}},
		StartMove{From: "s", To: "t", Ranges: []sets.Range{part}, NowMS: 5},
		OpenPart{Move: 1, Part: 1, Range: part},
		Register{Node: "c", Addr: "c:1"},
		SetDraining{Node: "b"},
		Assign{[]Assignment{{0, 3}}},
		Batch{Session: 3, Incarnation: 1, Seq: 1, Ops: []Op{{Kind: OpReserve, Epoch: 4, Key: key, Step: 10}}},
		Freeze{Move: 1, Part: 1, Range: part, To: "t"},
		Batch{Session: 3, Incarnation: 1, Seq: 2, Ops: []Op{{Kind: OpReleaseKey, Epoch: 4, Key: key, Cur: 60}, {Kind: OpVacate, Move: 1, Part: 1}}},
		Seal{Move: 1, Part: 1},
		Thaw{Move: 1, Part: 1},
		CommitPart{Move: 1, Part: 1, Keys: 1, Checksum: 7, FrozenUS: 900},
		Drop{Move: 1, Part: 1},
		EndPart{Move: 1, Part: 1, NowMS: 6},
		EndMove{Move: 1},
		Sweep{Keys: []terms.Key{key}},
		StartMove{From: "t", To: "s", NowMS: 7},
		OpenPart{Move: 2, Part: 1, Range: part},
		Import{Move: 2, Part: 1, Range: part, From: "t", Records: []KeyedRecord{{Key: key, Floor: 80, Bound: 80}}},
		AbortPart{Move: 2, Part: 1, Reason: "r"},
		Discard{Move: 2, Part: 1},
		EndPart{Move: 2, Part: 1, NowMS: 8},
		OpenPart{Move: 2, Part: 2, Range: part},
		Import{Move: 2, Part: 2, Range: part, From: "t"},
		CommitPart{Move: 2, Part: 2},
		Activate{Move: 2, Part: 2},
		EndPart{Move: 2, Part: 2, NowMS: 9},
		AbortMove{Move: 2, Reason: "r"},
		PutMap{},
		UpdateSet{Name: "t", Stores: []string{"t:2"}},
		RetireSet{Name: "t"},
		SetLease{TTL: 10 * time.Second},
		SetLease{TTL: time.Second},
		SettleLease{TTL: time.Second},
		PutUser{User: adminUsers(1).List[0], Key: "k"},
		PutUser{User: access.User{Name: "app", Role: access.Read, Space: "conv", Prefix: "im:", Rate: 9}},
		DropUser{Name: "app"},
		BeginCutover{Cutover: fromRedis, Key: "k"},
		EndCutover{ID: fromRedis.ID},
		PutUsers{Users: adminUsers(9)},
		Note{Events: []Event{{TimeMS: 5, Kind: "drain", Set: "s", About: "a1", User: "boss", From: "h:1", Detail: "d", Failed: true}}},
		Close{Reason: "r"},
		Register{Node: "d", Addr: "d:1"},
		Assign{[]Assignment{{0, 3 + SessionsSkipped + 1}}},
		Batch{Session: 3 + SessionsSkipped + 1, Incarnation: 1, Seq: 1, Ops: []Op{
			{Kind: OpReserve, Epoch: 4 + EpochsSkipped + 1, Key: key, Step: 10},
			{Kind: OpAdvance, Epoch: 4 + EpochsSkipped + 1, Key: key, To: 200, IfNone: true},
			{Kind: OpAdvance, Epoch: 4 + EpochsSkipped + 1, Key: uid(6), To: 200, IfNone: true},
		}},
		Reopen{Margin: 1000},
		Compare{After: key, Limit: 7},
		Batch{Session: 3 + SessionsSkipped + 1, Incarnation: 1, Seq: 2, Ops: []Op{{Kind: OpReserve, Epoch: 4 + EpochsSkipped + 1, Key: key, Step: 10}}},
		Resume{Session: 3 + SessionsSkipped + 1, From: 1, Addr: "d:1", Acked: 3, Sent: 3},
	}
}
