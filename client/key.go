package client

import (
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/router"
)

// DefaultSpace is the space of UID keys.
const DefaultSpace = terms.DefaultSpace

// Key identifies one counter: a uid or a name in a space. The zero Key is invalid. Keys are
// comparable.
type Key struct {
	space string
	text  string
	uid   uint64
	form  form
}

type form uint8

const (
	formNone form = iota
	formUID
	formName
	formText // the text field is a uid or a name, depending on the kind of space
)

// UID returns the key of a uid in the default space.
func UID(uid uint64) Key { return Key{space: DefaultSpace, uid: uid, form: formUID} }

// Name returns the key of a name in a space of names.
func Name(space, name string) Key { return Key{space: space, text: name, form: formName} }

// In returns a key in the given space. The text is a decimal uid or a name, depending on the kind
// of the space.
func In(space, text string) Key { return Key{space: space, text: text, form: formText} }

// Space is the name of the key's space.
func (k Key) Space() string { return k.space }

// Text is the uid in decimal, or the name.
func (k Key) Text() string {
	if k.form == formUID {
		return strconv.FormatUint(k.uid, 10)
	}
	return k.text
}

// String is SPACE/TEXT.
func (k Key) String() string { return k.space + "/" + k.Text() }

func (k *Key) findSpace(t *router.Table) *terms.Space {
	for i := range t.Spaces {
		if t.Spaces[i].Name == k.space {
			return &t.Spaces[i]
		}
	}
	return nil
}

func (k *Key) resolve(t *router.Table) (terms.Key, *terms.Space, error) {
	space := k.findSpace(t)
	if space == nil {
		return terms.Key{}, nil, invalid(*k, "the cluster has no space %q, only %s; seqctl space add creates one",
			k.space, spaceNames(t))
	}
	var id terms.Key
	var err error
	switch k.form {
	case formUID:
		id, err = space.UID(k.uid)
	case formName:
		id, err = space.NameKey(k.text)
	case formText:
		id, err = space.Parse(k.text)
	default:
		return id, space, invalid(*k, "an empty key: make one with UID, Name or In")
	}
	if err != nil {
		return id, space, &Error{Kind: KindInvalidArgument, Key: *k, Err: err}
	}
	return id, space, nil
}

func (k *Key) appendTo(id terms.Key, space *terms.Space, uids *[]uint64, names *[]string) {
	if space.Kind == terms.KindUID {
		*uids = append(*uids, id.UID())
	} else {
		*names = append(*names, k.text)
	}
}

func spaceNames(t *router.Table) string {
	var names []string
	for _, space := range t.Spaces {
		names = append(names, strconv.Quote(space.Name))
	}
	return strings.Join(names, ", ")
}

// Request asks for N consecutive numbers of a key.
type Request struct {
	Key Key
	// N must be at least 1.
	N int64
	// RequestID, if not zero, makes the request safe to retry. See WithRequestID.
	RequestID [16]byte
}

// Result is the range of numbers allocated for one key, from First to First+Count-1.
type Result struct {
	Key   Key
	First int64
	Count int64
	// Prev is First-1. An earlier call allocated that number, unless Discontinuity reports a gap.
	Prev int64
	// Discontinuity is the gap just before First, or nil if there is none. A machine loss, for
	// example, causes a gap. Only the first allocation after a gap reports it.
	Discontinuity *Hole
	// Replayed is set if the numbers were allocated by an earlier request with the same request ID.
	// That may be an earlier attempt of this call, so it does not show that they were used.
	Replayed bool
	// Repeated is set if the client resent the request after an attempt with an unknown outcome.
	// The server normally deduplicates such a retry.
	//
	// If Replayed is false and WindowSince is after the start of the call, deduplication may have
	// failed. The first attempt may then have wasted numbers.
	Repeated bool
	// WindowSince is how far back the server remembers request IDs: it can deduplicate requests
	// made after this time. It is zero if the call had no request ID.
	WindowSince time.Time
	// Err is set only in results of AllocMany. All other fields except Key are then zero.
	Err error
}

// Last returns the last number allocated.
func (r *Result) Last() int64 { return r.First + r.Count - 1 }

// Hole is a gap: the numbers From to To (inclusive) may never have been issued. It can also
// contain issued numbers and their messages, so readers must read through it.
type Hole struct{ From, To int64 }

// Reading is the result of reading a key's counter. Current is the last number issued, or 0 if
// there is none.
type Reading struct {
	Key     Key
	Current int64
	// Err is the error for this key. Only CurrentMany sets it.
	Err error

	presence terms.Presence
}

// Exists reports whether the key was ever used or given an initial value. For results of
// CurrentMany, it is more accurate than testing Current > 0. A key initialized to 0 exists, and an
// unused key can have a counter above 0 after a restore.
func (r Reading) Exists() bool { return r.presence.Exists(terms.Seq(r.Current)) }

// Gap is a recorded gap in a key's history: the numbers From to To (inclusive) may never have been
// issued. Like a Hole, it can contain messages, so readers must read through it.
type Gap struct {
	From, To int64
	// Cause is a human-readable reason, such as "machine loss".
	Cause string
}

// Route is where a key is served, as far as the client knows.
type Route struct {
	Set     string
	Section uint32
	Epoch   uint64
	// Owner is the node's name, and Addr its address; both are empty while nobody owns the section.
	Owner, Addr string
	// Version is the version of the Set's routes.
	Version uint64
}
