package upgrade

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// A format 1 command is the byte 1, a tag and its fields. These are the tags that release 0.1.0 wrote. It defined
// 1 and 11 too, but never wrote them. The current tags differ; see package codec.
const (
	tagPutStore    = 2
	tagDropStore   = 3
	tagRegister    = 4
	tagResume      = 5
	tagExpire      = 6
	tagLeave       = 7
	tagAssign      = 8
	tagSetDraining = 9
	tagSettle      = 10
	tagBatch       = 12
	tagGenesis     = 13
	tagPutMap      = 14
	tagFreeze      = 15
	tagThaw        = 16
	tagSeal        = 17
	tagDrop        = 18
	tagImport      = 19
	tagActivate    = 20
	tagDiscard     = 21
	tagEndMove     = 22
	tagSweep       = 23
	tagCreateSet   = 24
	tagUpdateSet   = 25
	tagRetireSet   = 26
	tagStartMove   = 27
	tagOpenPart    = 28
	tagCommitPart  = 29
	tagAbortPart   = 30
	tagEndPart     = 31
	tagAbortMove   = 32
	tagPreload     = 33
	tagEndPartNext = 34
)

// sameFields has the commands that differ from their current encoding only by their tag.
var sameFields = map[byte]state.Command{
	tagPutStore: state.PutStore{}, tagDropStore: state.DropStore{}, tagRegister: state.Register{},
	tagExpire: state.Expire{}, tagLeave: state.Leave{}, tagAssign: state.Assign{}, tagSetDraining: state.SetDraining{},
	tagThaw: state.Thaw{}, tagSeal: state.Seal{}, tagDiscard: state.Discard{}, tagEndMove: state.EndMove{},
	tagCreateSet: state.CreateSet{}, tagUpdateSet: state.UpdateSet{}, tagRetireSet: state.RetireSet{},
	tagAbortPart: state.AbortPart{}, tagEndPart: state.EndPart{}, tagAbortMove: state.AbortMove{},
}

func decodeCommand1(b []byte) (state.Command, error) {
	r := newReader1("command", b)
	r.Format(1, 1)
	c := r.command(r.Byte("command kind"))
	return c, r.End()
}

func (r reader1) command(tag byte) state.Command {
	if kind, same := sameFields[tag]; same {
		return r.current(kind, r.rest())
	}
	switch tag {
	case tagResume: // Fill in zeros for two fields that the old format lacks.
		return r.current(state.Resume{}, append(r.rest(), 0, 0))
	case tagSettle:
		return state.Settle{Section: r.section(), Epoch: r.epoch(), Done: r.Bool("done"), Keys: list(r, r.key)}
	case tagBatch: // Fill in a zero for a field that the old format lacks.
		var fence []byte
		for _, field := range []string{"session", "incarnation", "batch"} {
			fence = pack.Uvarint(fence, r.Uvarint(field))
		}
		return r.current(state.Batch{}, slices.Concat(fence, []byte{0}, r.rest()))
	case tagGenesis:
		g := r.genesis()
		g.Directory, g.Ranges = r.Bool("directory"), list(r, r.keyRange)
		return g
	case tagPutMap:
		return state.PutMap{Published: nested(r, reader1.published)}
	case tagFreeze:
		return state.Freeze{Move: r.moveID(), Part: r.part(), Range: r.keyRange(), To: r.text()}
	case tagDrop:
		return state.Drop{Move: r.moveID(), Part: r.part(), Published: nested(r, reader1.published)}
	case tagImport:
		return state.Import{Move: r.moveID(), Part: r.part(), Range: r.keyRange(), From: r.text(), Records: r.records()}
	case tagActivate:
		return state.Activate{Move: r.moveID(), Part: r.part(), Published: nested(r, reader1.published)}
	case tagSweep:
		return state.Sweep{Keys: list(r, r.key)}
	case tagStartMove:
		return state.StartMove{From: r.text(), To: r.text(), Ranges: list(r, r.keyRange), NowMS: r.Varint("time")}
	case tagOpenPart:
		return state.OpenPart{Move: r.moveID(), Part: r.part(), Range: r.keyRange()}
	case tagCommitPart:
		return state.CommitPart{Move: r.moveID(), Part: r.part(), Keys: r.Uvarint("keys"), Checksum: r.Fixed64("checksum"), FrozenUS: r.Uint32("frozen")}
	case tagPreload:
		return state.Preload{Move: r.moveID(), Range: r.keyRange(), From: r.text(), Records: r.records()}
	case tagEndPartNext:
		return state.EndPart{Move: r.moveID(), Part: r.part(), NowMS: r.Varint("time"), Next: r.keyRange()}
	}
	r.Fail("unknown command kind %d", tag)
	return nil
}

// current decodes fields that are in the current encoding of the given kind of command.
func (r reader1) current(kind state.Command, fields []byte) state.Command {
	const version = 1 // Later cluster versions have added fields.
	tag := codec.EncodeCommand(nil, kind)[1]
	c, err := codec.DecodeCommand(append([]byte{version, tag}, fields...))
	r.check(err)
	return c
}

// A record list is always a command's last field, so this method consumes all remaining input.
func (r reader1) records() []state.KeyedRecord {
	records, err := codec.DecodeRecords(append([]byte{1}, r.rest()...))
	r.check(err)
	return records
}

func (r reader1) key() terms.Key {
	if r.Bool("fingerprint") {
		return terms.Key{Space: r.SpaceID(), Hi: r.Fixed64("key"), Lo: r.Fixed64("key")}
	}
	return terms.Key{Space: r.SpaceID(), Hi: r.Uvarint("key")}
}
