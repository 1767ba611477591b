package upgrade

import (
	"slices"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// retagged maps format 1 command tags to current ones, for commands whose fields have not changed.
var retagged = map[byte]byte{
	2: 3, 3: 4, 4: 5, 6: 7, 7: 8, 8: 9, 9: 10,
	16: 19, 17: 20, 21: 24, 22: 25,
	24: 27, 25: 28, 26: 29, 30: 34, 31: 35, 32: 36,
}

func decodeCommand1(b []byte) (state.Command, error) {
	r := newReader1("command", b)
	r.Format(1, 1)
	c := r.command(r.Byte("command kind"))
	return c, r.End()
}

func (r reader1) command(tag byte) state.Command {
	if today, same := retagged[tag]; same {
		return r.current(today, r.rest())
	}
	switch tag {
	case 5: // state.Resume: fill in zeros for two fields that the old format lacks
		return r.current(6, append(r.rest(), 0, 0))
	case 10:
		return state.Settle{Section: r.section(), Epoch: r.epoch(), Done: r.Bool("done"), Keys: list(r, r.key)}
	case 12: // state.Batch: fill in a zero for a field that the old format lacks
		var fence []byte
		for _, field := range []string{"session", "incarnation", "batch"} {
			fence = pack.Uvarint(fence, r.Uvarint(field))
		}
		return r.current(1, slices.Concat(fence, []byte{0}, r.rest()))
	case 13:
		g := r.genesis()
		g.Directory, g.Ranges = r.Bool("directory"), list(r, r.keyRange)
		return g
	case 14:
		return state.PutMap{Published: nested(r, reader1.published)}
	case 15:
		return state.Freeze{Move: r.moveID(), Part: r.part(), Range: r.keyRange(), To: r.text()}
	case 18:
		return state.Drop{Move: r.moveID(), Part: r.part(), Published: nested(r, reader1.published)}
	case 19:
		return state.Import{Move: r.moveID(), Part: r.part(), Range: r.keyRange(), From: r.text(), Records: r.records()}
	case 20:
		return state.Activate{Move: r.moveID(), Part: r.part(), Published: nested(r, reader1.published)}
	case 23:
		return state.Sweep{Keys: list(r, r.key)}
	case 27:
		return state.StartMove{From: r.text(), To: r.text(), Ranges: list(r, r.keyRange), NowMS: r.Varint("time")}
	case 28:
		return state.OpenPart{Move: r.moveID(), Part: r.part(), Range: r.keyRange()}
	case 29:
		return state.CommitPart{Move: r.moveID(), Part: r.part(), Keys: r.Uvarint("keys"), Checksum: r.Fixed64("checksum"), FrozenUS: r.Uint32("frozen")}
	case 33:
		return state.Preload{Move: r.moveID(), Range: r.keyRange(), From: r.text(), Records: r.records()}
	case 34:
		return state.EndPart{Move: r.moveID(), Part: r.part(), NowMS: r.Varint("time"), Next: r.keyRange()}
	}
	r.Fail("unknown command kind %d", tag)
	return nil
}

func (r reader1) current(tag byte, fields []byte) state.Command {
	c, err := codec.DecodeCommand(append([]byte{1, tag}, fields...))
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
