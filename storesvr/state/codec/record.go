package codec

import (
	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	recordGapAtFloor = 0x01
	recordMoved      = 0x02
	// These flags show which optional parts an encoded record has: the Margins field, and the list
	// of gaps.
	recordMargins = 0x04
	recordGaps    = 0x08
	gapBytesMin   = 5
)

// EncodeRecord appends a key's record and gaps to dst. The encoding has no version byte, because
// the enclosing file or stream has a version.
func EncodeRecord(dst []byte, rec state.Record, gaps []state.Gap) []byte {
	at := len(dst)
	dst = pack.Uvarint(append(dst, 0), rec.Floor)
	dst = pack.Uvarint(pack.Uvarint(dst, rec.Bound-rec.Floor), rec.Epoch)
	if rec.GapAtFloor {
		dst[at] |= recordGapAtFloor
	}
	if rec.Moved {
		dst[at] |= recordMoved
	}
	if rec.Margins != 0 {
		dst[at] |= recordMargins
		dst = pack.Uvarint(dst, rec.Margins)
	}
	if len(gaps) > 0 {
		dst[at] |= recordGaps
		dst = putGaps(dst, gaps)
	}
	return dst
}

// HasGaps reports whether a record that EncodeRecord wrote includes gaps.
func HasGaps(record []byte) bool { return len(record) > 0 && record[0]&recordGaps != 0 }

// DecodeRecord reads what EncodeRecord wrote; its error is a *pack.Error.
func DecodeRecord(b []byte) (rec state.Record, gaps []state.Gap, err error) {
	r := newReader("record", b)
	flags := r.Byte("flags")
	if flags&^(recordGapAtFloor|recordMoved|recordMargins|recordGaps) != 0 {
		r.Fail("unknown flags %#x", flags)
	}
	rec = state.Record{GapAtFloor: flags&recordGapAtFloor != 0, Moved: flags&recordMoved != 0, Floor: r.seq("floor")}
	rec.Bound = rec.Floor + terms.Seq(r.Limited("bound", uint64(terms.MaxSeq-rec.Floor)))
	rec.Epoch = r.epoch()
	if flags&recordMargins != 0 {
		rec.Margins = r.seq("margins")
	}
	if flags&recordGaps != 0 {
		gaps = r.gaps()
	}
	if rec.Epoch == 0 && rec.Floor != rec.Bound {
		r.Fail("numbers at risk without an epoch")
	}
	if err := r.End(); err != nil {
		return state.Record{}, nil, err
	}
	return rec, gaps, nil
}

func putGaps(dst []byte, gaps []state.Gap) []byte {
	dst = pack.Len(dst, len(gaps))
	last := terms.Seq(0)
	for _, g := range gaps {
		dst = pack.Uvarint(pack.Uvarint(dst, g.From-last), g.To-g.From)
		dst = pack.Uvarint(append(dst, byte(g.Cause)), g.Epoch)
		dst = pack.Bool(dst, g.Merged)
		last = g.To
	}
	return dst
}

func (r reader) gaps() []state.Gap {
	last := terms.Seq(0)
	return pack.Items(r.Reader, r.Count("gaps", gapBytesMin), func() state.Gap {
		g := state.Gap{From: last + terms.Seq(r.Limited("gap", uint64(terms.MaxSeq-last)))}
		g.To = g.From + terms.Seq(r.Limited("gap", uint64(terms.MaxSeq-g.From)))
		if g.From == last {
			r.Fail("gaps are out of order")
		}
		g.Cause, g.Epoch, g.Merged = state.Cause(r.Byte("cause")), r.epoch(), r.Bool("merged")
		last = g.To
		return g
	})
}

// HashRecord hashes everything that a replica stores for a key, including the fields that a
// migration does not export.
func HashRecord(k terms.Key, rec state.Record, gaps []state.Gap) uint64 {
	return hash(EncodeRecord(putKey(make([]byte, 0, 64), k), rec, gaps))
}
