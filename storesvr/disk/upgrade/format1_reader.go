package upgrade

import (
	"github.com/seqsvr/seqsvr/internal/pack"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

// reader1 decodes values in store format 1. Struct literals that call it must list their fields in
// the stored order, because Go evaluates the calls from left to right.
type reader1 struct {
	*pack.Reader
	size int
}

func newReader1(what string, b []byte) reader1 { return reader1{pack.NewReader(what, b), len(b)} }

func (r reader1) check(err error) {
	if err != nil {
		r.Fail("%v", err)
	}
}

func (r reader1) rest() []byte {
	b := make([]byte, r.size-r.Offset())
	r.Copy("rest", b)
	return b
}

func list[T any](r reader1, item func() T) []T { return pack.Items(r.Reader, r.Count("list", 1), item) }

// nested reads a value that is prefixed with its own length and version.
func nested[T any](r reader1, value func(reader1) T) T {
	inner := newReader1("set map", r.Bytes("set map"))
	inner.Format(1, 1)
	v := value(inner)
	r.check(inner.End())
	return v
}

func (r reader1) text() string                   { return r.Text("text") }
func (r reader1) epoch() terms.Epoch             { return terms.Epoch(r.Uvarint("epoch")) }
func (r reader1) section() terms.Section         { return terms.Section(r.Uint32("section")) }
func (r reader1) sessionID() terms.SessionID     { return terms.SessionID(r.Uvarint("session")) }
func (r reader1) incarnation() terms.Incarnation { return terms.Incarnation(r.Uint32("incarnation")) }
func (r reader1) position() terms.Position       { return terms.Position(r.Uvarint("position")) }
func (r reader1) moveID() sets.MoveID            { return sets.MoveID(r.Uvarint("move")) }
func (r reader1) part() sets.Part                { return sets.Part(r.Uint32("part")) }

func (r reader1) keyRange() sets.Range {
	space, lo := r.SpaceID(), r.position()
	return sets.Range{Space: space, Lo: lo, Last: lo + r.position()}
}
