package codec

import (
	"fmt"
	"reflect"

	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// tagBatch and tagRound are the type bytes of the two commands that have hand-written encodings.
const tagBatch, tagRound = 1, 49

// commands lists every command type by its tag, the second byte of its encoding. Tags are stored in
// logs, so they must never be renumbered.
var commands = [...]state.Command{
	tagBatch: state.Batch{}, 2: state.Genesis{}, 3: state.PutStore{}, 4: state.DropStore{},
	5: state.Register{}, 6: state.Resume{}, 7: state.Expire{}, 8: state.Leave{},
	9: state.Assign{}, 10: state.SetDraining{}, 11: state.Settle{}, 12: state.Compare{},
	13: state.Close{}, 14: state.Reopen{}, 15: state.SetLease{}, 16: state.SettleLease{},
	17: state.PutMap{}, 18: state.Freeze{}, 19: state.Thaw{}, 20: state.Seal{}, 21: state.Drop{},
	22: state.Import{}, 23: state.Activate{}, 24: state.Discard{}, 25: state.EndMove{}, 26: state.Sweep{},
	27: state.CreateSet{}, 28: state.UpdateSet{}, 29: state.RetireSet{}, 30: state.AddSpace{},
	31: state.StartMove{}, 32: state.OpenPart{}, 33: state.CommitPart{}, 34: state.AbortPart{}, 35: state.EndPart{}, 36: state.AbortMove{},
	37: state.PutUser{}, 38: state.DropUser{}, 39: state.PutUsers{}, 40: state.BeginCutover{}, 41: state.EndCutover{}, 42: state.Note{},
	43: state.SetVersion{}, 44: state.SetKey{}, 45: state.Preload{}, 46: state.RemoveLost{},
	47: state.NoteRecovery{}, 48: state.RestoreUsers{}, tagRound: state.Round{},
	50: state.SetExact{}, 51: state.FinishSwitch{}, 52: state.ImportRequests{},
	53: state.SetMaxJump{}, 54: state.SetWorkers{}, 55: state.SettleMany{}, 56: state.DropSpace{},
}

var tags = func() map[reflect.Type]byte {
	of := map[reflect.Type]byte{}
	for tag, c := range commands {
		if c != nil {
			of[reflect.TypeOf(c)] = byte(tag)
		}
	}
	return of
}()

// EncodeCommand appends the encoding of c to dst.
func EncodeCommand(dst []byte, c state.Command) []byte {
	switch c := c.(type) {
	case state.Batch:
		return putBatch(append(dst, opsVersion(c.Ops), tagBatch), &c)
	case state.Round:
		batches := make([][]byte, len(c.Batches))
		for i, b := range c.Batches {
			batches[i] = EncodeCommand(nil, b)
		}
		return EncodeRound(dst, c, batches)
	}
	v := reflect.ValueOf(c)
	version := max(commandSince(c), versionOf(v))
	tag, known := tags[reflect.TypeOf(c)]
	if !known {
		panic(fmt.Sprintf("codec: command of unknown type %T", c))
	}
	return putFields(append(dst, version, tag), v, version)
}

// DecodeCommand reads what EncodeCommand wrote; its error is a *pack.Error.
func DecodeCommand(b []byte) (c state.Command, err error) { return decodeCommand(b, false) }

// DecodeEntry is DecodeCommand for an entry of the log. Releases up to 0.6.0 could commit a jump limit
// or a restore margin above terms.MaxSeq. Such an entry is not damaged: it decodes, and the state machine
// rejects it.
func DecodeEntry(b []byte) (state.Command, error) { return decodeCommand(b, true) }

func decodeCommand(b []byte, logged bool) (c state.Command, err error) {
	r := newVersionedReader("command", b)
	switch tag := int(r.Byte("command kind")); {
	case r.Bad():
	case tag == tagBatch:
		c = r.batch()
	case tag == tagRound:
		c = r.round()
	case tag < len(commands) && commands[tag] != nil:
		switch commands[tag].(type) {
		case state.SetMaxJump, state.Reopen:
			r.anySeq = logged
		}
		v := reflect.New(reflect.TypeOf(commands[tag])).Elem()
		r.fields(v)
		c = v.Interface().(state.Command)
	default:
		r.Fail("unknown command kind %d", tag)
	}
	if r.version < commandSince(c) {
		r.Fail("%T is not part of version %d", c, r.version)
	}
	if err := r.End(); err != nil {
		return nil, err
	}
	return c, nil
}

// EncodeReply appends the encoding of rep to dst.
func EncodeReply(dst []byte, rep state.Reply) []byte {
	return encode(dst, reflect.ValueOf(rep))
}

// DecodeReply reads what EncodeReply wrote; its error is a *pack.Error.
func DecodeReply(b []byte) (rep state.Reply, err error) {
	err = decode("reply", b, &rep)
	return rep, err
}

// EncodeMeta appends the encoding of m to dst. Equal states have equal bytes.
func EncodeMeta(dst []byte, m *state.Meta) []byte {
	return encode(dst, reflect.ValueOf(m).Elem())
}

// EncodeStoredMeta is like EncodeMeta, but for the state file. From cluster version 4 on, it uses
// the current version's format even if an older format would do. A binary that is too old for the
// cluster then cannot read the file, and refuses to start.
func EncodeStoredMeta(dst []byte, m *state.Meta) []byte {
	v := reflect.ValueOf(m).Elem()
	version := versionOf(v)
	if m.Version >= state.RoundVersion {
		version = max(version, byte(min(m.Version, state.MaxVersion)))
	}
	return putFields(append(dst, version), v, version)
}

// DecodeMeta decodes the output of EncodeMeta, and rejects metadata that violates an invariant. Its
// error is a *pack.Error.
func DecodeMeta(b []byte) (m state.Meta, err error) {
	if err = decode("meta", b, &m); err != nil {
		return m, err
	}
	if b[0] >= state.RoundVersion && b[0] > versionOf(reflect.ValueOf(m)) {
		return DecodeMeta(EncodeMeta(nil, &m)) // normalize empty fields to nil, so that all replicas hold equal values
	}
	if err := state.Check(&state.State{Meta: m}); err != nil {
		return state.Meta{}, &pack.Error{What: "meta", Offset: len(b), Problem: err.Error()}
	}
	return m, nil
}
