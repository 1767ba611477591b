package codec

import (
	"encoding/binary"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// An operation's first byte holds its kind in the low bits, and flags in the high bits.
// opFingerprint is set if the key is a hash.
const (
	opKindMask    = 0x0f
	opFingerprint = 0x10
	opIfNone      = 0x20
	// Cluster version 2 introduced opIssued and opIfAbsent.
	opIssued   = 0x40
	opIfAbsent = 0x80
	// opPacked marks an OpRelease with a parcel. Cluster version 6 introduced it.
	opPacked = 0x20
	// The minimum encoded sizes of a batch, an op and a result.
	batchBytesMin  = 5
	opBytesMin     = 3
	resultBytesMin = 4
)

// EncodeRound appends the encoding of a Round command to dst. It ignores c.Batches, and instead
// uses the given batches, which must already be encoded by EncodeCommand.
func EncodeRound(dst []byte, c state.Round, batches [][]byte) []byte {
	version := byte(state.RoundVersion)
	if c.AgeMS != 0 || c.GeneratedMax != 0 {
		version = state.AgeVersion
	}
	for _, b := range batches {
		version = max(version, b[0])
	}
	dst = binary.AppendVarint(append(dst, version, tagRound), c.NowMS)
	dst = pack.Uvarint(dst, c.RequestsMax)
	if version >= state.AgeVersion {
		dst = pack.Uvarint(binary.AppendVarint(dst, c.AgeMS), c.GeneratedMax)
	}
	dst = pack.Len(dst, len(batches))
	for _, b := range batches {
		dst = append(dst, b[2:]...) // strip the batch's version and tag
	}
	return dst
}

func (r reader) round() (c state.Round) {
	c.NowMS, c.RequestsMax = r.Varint("time"), r.Uvarint("request ids")
	if r.version >= state.AgeVersion {
		c.AgeMS, c.GeneratedMax = r.Varint("age"), r.Uvarint("generated ids")
	}
	c.Batches = pack.Items(r.Reader, r.Count("batches", batchBytesMin), r.batch)
	return c
}

func putBatch(dst []byte, c *state.Batch) []byte {
	dst = pack.Uvarint(pack.Uvarint(dst, c.Session), c.Incarnation)
	dst = pack.Len(pack.Uvarint(pack.Uvarint(dst, c.Seq), c.Acked), len(c.Ops))
	for i := range c.Ops {
		dst = putOp(dst, &c.Ops[i])
	}
	return dst
}

func (r reader) batch() state.Batch {
	b := state.Batch{Session: terms.SessionID(r.Uvarint("session")), Incarnation: terms.Incarnation(r.Uint32("incarnation"))}
	b.Seq, b.Acked = terms.BatchSeq(r.Uvarint("batch")), terms.BatchSeq(r.Uvarint("acknowledged batch"))
	n := r.Count("ops", opBytesMin)
	if n == 0 {
		return b
	}
	b.Ops = make([]state.Op, n)
	for i := range b.Ops {
		if r.op(&b.Ops[i]); r.Bad() {
			return state.Batch{}
		}
	}
	return b
}

func putOp(dst []byte, op *state.Op) []byte {
	head := byte(op.Kind)
	if op.Key.Lo != 0 && op.Kind != state.OpRelease && op.Kind != state.OpVacate {
		head |= opFingerprint
	}
	if op.IfNone && advances(op.Kind) {
		head |= opIfNone
	}
	if op.Kind == state.OpRelease && op.Keys != 0 {
		head |= opPacked
	}
	if op.Issued {
		head |= opIssued
	}
	if op.IfAbsent {
		head |= opIfAbsent
	}
	dst = pack.Uvarint(append(dst, head), op.Epoch)
	switch op.Kind {
	case state.OpReserve:
		return pack.Uvarint(pack.Uvarint(putKey(dst, op.Key), op.Cur), op.Step)
	case state.OpReleaseKey:
		return pack.Uvarint(putKey(dst, op.Key), op.Cur)
	case state.OpAlloc:
		return append(pack.Uvarint(putKey(dst, op.Key), op.Step), op.ID[:]...)
	case state.OpAdvance, state.OpAdvanceExact:
		return pack.Uvarint(pack.Uvarint(putKey(dst, op.Key), op.Cur), op.To)
	case state.OpVacate:
		return pack.Uvarint(pack.Uvarint(dst, op.Move), op.Part)
	case state.OpPack:
		return pack.Texts(pack.Uvarint(pack.Uvarint(dst, op.Section), op.Part), op.Packed)
	case state.OpFetch, state.OpSpill:
		return pack.Uvarint(pack.Uvarint(dst, op.Section), op.Part)
	case state.OpAccept:
		return pack.Uvarint(pack.Uvarint(dst, op.Section), op.Keys)
	case state.OpDecline:
		return pack.Uvarint(dst, op.Section)
	case state.OpTakeOver:
		return pack.Uvarint(pack.Uvarint(pack.Uvarint(dst, op.Section), op.Key.Space), op.Step)
	}
	dst = pack.Uvarint(pack.Uvarint(dst, op.Section), op.Next)
	if head&opPacked != 0 {
		dst = pack.Uvarint(dst, op.Keys)
	}
	return dst
}

func advances(k state.OpKind) bool { return k == state.OpAdvance || k == state.OpAdvanceExact }

func (r reader) op(op *state.Op) {
	at := r.Offset()
	head := r.Byte("op kind")
	op.Kind = state.OpKind(head & opKindMask)
	op.Epoch = r.epoch()
	if advances(op.Kind) && r.version >= 2 {
		op.Issued, op.IfAbsent = head&opIssued != 0, head&opIfAbsent != 0
		head &^= opIssued | opIfAbsent
	}
	switch {
	case op.Kind >= state.OpAlloc && r.version < state.RoundVersion, op.Kind >= state.OpPack && r.version < state.ParcelVersion:
		r.FailAt(at, "op kind %d is not part of version %d", op.Kind, r.version)
	case head&^opFingerprint == byte(state.OpAlloc):
		op.Key, op.Step = r.key(head&opFingerprint != 0), r.seq("count")
		r.Copy("request id", op.ID[:])
	case op.Kind == state.OpReserve && head&^opFingerprint == byte(state.OpReserve):
		op.Key = r.key(head&opFingerprint != 0)
		op.Cur, op.Step = r.seq("cur"), r.seq("step")
	case op.Kind == state.OpReleaseKey && head&^opFingerprint == byte(state.OpReleaseKey):
		op.Key = r.key(head&opFingerprint != 0)
		op.Cur = r.seq("cur")
	case advances(op.Kind) && head&^(opFingerprint|opIfNone) == byte(op.Kind):
		op.IfNone = head&opIfNone != 0
		op.Key = r.key(head&opFingerprint != 0)
		op.Cur, op.To = r.seq("cur"), r.seq("target")
	case head == byte(state.OpRelease):
		op.Section, op.Next = terms.Section(r.Uint32("section")), terms.SessionID(r.Uvarint("session"))
	case head == byte(state.OpRelease)|opPacked && r.version >= state.ParcelVersion:
		op.Section, op.Next = terms.Section(r.Uint32("section")), terms.SessionID(r.Uvarint("session"))
		if op.Keys = r.Uvarint("keys"); op.Keys == 0 {
			r.Fail("a parcel without keys")
		}
	case head == byte(state.OpPack):
		op.Section, op.Part, op.Packed = terms.Section(r.Uint32("section")), sets.Part(r.Uint32("part")), r.Text("counters")
	case head == byte(state.OpFetch), head == byte(state.OpSpill):
		op.Section, op.Part = terms.Section(r.Uint32("section")), sets.Part(r.Uint32("part"))
	case head == byte(state.OpAccept):
		op.Section, op.Keys = terms.Section(r.Uint32("section")), r.Uvarint("keys")
	case head == byte(state.OpDecline):
		op.Section = terms.Section(r.Uint32("section"))
	case head == byte(state.OpTakeOver) && r.version >= state.GrantVersion:
		op.Section, op.Key.Space, op.Step = terms.Section(r.Uint32("section")), r.SpaceID(), r.seq("step")
	case head == byte(state.OpVacate):
		op.Move, op.Part = sets.MoveID(r.Uvarint("move")), sets.Part(r.Uint32("part"))
	default:
		r.FailAt(at, "unknown op kind %d", head)
	}
}

// A result's first byte holds its state.Refusal in the low bits. resultGap is set if the result
// includes a gap.
const (
	resultRefusalMask = 0x1f
	resultGap         = 0x20
	// Cluster version 2 introduced resultExisted.
	resultExisted = 0x40
	// Cluster version 4 introduced resultReplayed.
	resultReplayed = 0x80
)

func putResults(dst []byte, results []state.OpResult, version byte) []byte {
	dst = pack.Len(dst, len(results))
	for i := range results {
		res := &results[i]
		dst = putResult(dst, res)
		if version >= state.ParcelVersion {
			dst = pack.Uvarint(pack.Texts(dst, res.Packed), res.Backlog)
		}
	}
	return dst
}

func (r reader) results() []state.OpResult {
	n := r.Count("results", resultBytesMin)
	if n == 0 {
		return nil
	}
	out := make([]state.OpResult, n)
	for i := range out {
		if r.result(&out[i]); r.Bad() {
			return nil
		}
	}
	return out
}

func putResult(dst []byte, res *state.OpResult) []byte {
	head := byte(res.Refusal) & resultRefusalMask
	if res.GapTo != 0 {
		head |= resultGap
	}
	if res.Existed {
		head |= resultExisted
	}
	if res.Replayed {
		head |= resultReplayed
	}
	dst = pack.Uvarint(pack.Uvarint(append(dst, head), res.Floor), res.Bound)
	dst = pack.Uvarint(dst, res.SectionEpoch)
	if res.GapTo != 0 {
		dst = pack.Uvarint(pack.Uvarint(dst, res.GapFrom), res.GapTo)
		dst = append(dst, byte(res.GapCause))
	}
	return dst
}

func (r reader) result(res *state.OpResult) {
	at := r.Offset()
	head := r.Byte("result")
	if r.version >= 2 {
		res.Existed, head = head&resultExisted != 0, head&^resultExisted
	}
	if r.version >= state.RoundVersion {
		res.Replayed, head = head&resultReplayed != 0, head&^resultReplayed
	}
	if head&^(resultGap|resultRefusalMask) != 0 {
		r.FailAt(at, "unknown flags in result head %#x", head)
		return
	}
	res.Refusal = state.Refusal(head & resultRefusalMask)
	res.Floor, res.Bound = r.seq("floor"), r.seq("bound")
	res.SectionEpoch = r.epoch()
	if head&resultGap != 0 {
		res.GapFrom, res.GapTo = r.seq("gap"), r.seq("gap")
		res.GapCause = state.Cause(r.Byte("cause"))
		if res.GapFrom == 0 || res.GapFrom > res.GapTo {
			r.Fail("invalid gap %d..%d", res.GapFrom, res.GapTo)
		}
	}
	if r.version >= state.ParcelVersion {
		res.Packed, res.Backlog = r.Text("counters"), r.Uvarint("backlog")
	}
}
