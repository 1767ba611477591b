package frames

import (
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type message interface {
	Marshal([]byte) ([]byte, error)
	Unmarshal([]byte) error
}

func appendMessage(b []byte, m message) ([]byte, error) {
	switch m := m.(type) {
	case *seqpb.AllocRequest:
		return AppendAllocRequest(b, m), nil
	case *seqpb.CurrentRequest:
		return AppendCurrentRequest(b, m), nil
	case *seqpb.AllocReply:
		return AppendAllocReply(b, m)
	}
	return m.Marshal(b)
}

// parseMessage decodes b into m, which must be empty.
func parseMessage(b []byte, m message) error {
	if m, ok := m.(*seqpb.AllocReply); ok {
		return ParseAllocReply(b, m)
	}
	return m.Unmarshal(b)
}

// The field numbers below must match proto/seq.proto.

// AllocRequest and CurrentRequest share one codec. Their field numbers differ only for map_version,
// set_version and timeout_ms, which are numbered consecutively from these values.
const allocEnd, currentEnd = 6, 4

// AppendAllocRequest appends the message's encoding.
func AppendAllocRequest(b []byte, q *seqpb.AllocRequest) []byte { return appendRequest(b, q, allocEnd) }

// AppendCurrentRequest appends the message's encoding.
func AppendCurrentRequest(b []byte, q *seqpb.CurrentRequest) []byte {
	b = appendRequest(b, &seqpb.AllocRequest{
		Space: q.Space, Uids: q.Uids, Names: q.Names, MapVersion: q.MapVersion, SetVersion: q.SetVersion, TimeoutMs: q.TimeoutMs, Incremental: q.Incremental,
	}, currentEnd)
	return appendPacked(b, 12, q.Last)
}

func appendRequest(b []byte, q *seqpb.AllocRequest, end int) []byte {
	if q.Space != "" {
		b = appendString(b, 1, q.Space)
	}
	b = appendPacked(b, 2, q.Uids)
	for _, s := range q.Names {
		b = appendString(b, 3, s)
	}
	b = appendPacked(b, 4, q.Counts)
	for _, id := range q.RequestIds {
		b = appendString(b, 5, id)
	}
	b = appendUint(b, end, q.MapVersion)
	b = appendUint(b, end+1, q.SetVersion)
	b = appendUint(b, end+2, uint64(q.TimeoutMs))
	if q.Partial {
		b = appendUint(b, 9, 1)
	}
	if q.Incremental {
		b = appendUint(b, 10, 1)
	}
	return appendPacked(b, 11, q.FreshIds)
}

// ParseAllocRequest decodes b into q, reusing q's memory. q keeps no reference to b.
func ParseAllocRequest(b []byte, q *seqpb.AllocRequest) error {
	if readRequest(b, q, nil, allocEnd) {
		return nil
	}
	*q = seqpb.AllocRequest{}
	return q.Unmarshal(b)
}

// ParseCurrentRequest is like ParseAllocRequest.
func ParseCurrentRequest(b []byte, q *seqpb.CurrentRequest) error {
	a := seqpb.AllocRequest{Space: q.Space, Uids: q.Uids}
	var last []uint64
	ok := readRequest(b, &a, &last, currentEnd)
	*q = seqpb.CurrentRequest{}
	if !ok {
		return q.Unmarshal(b)
	}
	q.Space, q.Uids, q.Names, q.MapVersion, q.SetVersion, q.TimeoutMs = a.Space, a.Uids, a.Names, a.MapVersion, a.SetVersion, a.TimeoutMs
	q.Incremental, q.Last = a.Incremental, last
	return nil
}

// readRequest decodes a request on the fast path. It returns false if the input needs the generated
// codec. The field that only a CurrentRequest has goes to last.
func readRequest(b []byte, q *seqpb.AllocRequest, last *[]uint64, end int) bool {
	space, uids, counts := q.Space, q.Uids[:0], q.Counts[:0]
	*q = seqpb.AllocRequest{Uids: uids, Counts: counts}
	f := fields{rest: b, ok: true}
	text := texts{body: b}
	for f.ok && f.next() {
		switch {
		case f.field == 1 && f.wire == wireBytes:
			q.Space = reuseString(space, f.bytes)
		case f.field == 2 && f.wire == wireBytes:
			q.Uids, f.ok = packed(q.Uids, f.bytes)
		case f.field == 3 && f.wire == wireBytes:
			q.Names = append(q.Names, text.of(&f))
		case f.field == 4 && f.wire == wireBytes && end == allocEnd:
			q.Counts, f.ok = packed(q.Counts, f.bytes)
		case f.field == 5 && f.wire == wireBytes && end == allocEnd:
			q.RequestIds = append(q.RequestIds, text.bytesOf(&f))
		case f.field == end && f.wire == wireVarint:
			q.MapVersion = f.num
		case f.field == end+1 && f.wire == wireVarint:
			q.SetVersion = f.num
		case f.field == end+2 && f.wire == wireVarint && f.num <= 1<<32-1:
			q.TimeoutMs = uint32(f.num)
		case f.field == 9 && f.wire == wireVarint && end == allocEnd && f.num <= 1:
			q.Partial = f.num == 1
		case f.field == 10 && f.wire == wireVarint && f.num <= 1:
			q.Incremental = f.num == 1
		case f.field == 11 && f.wire == wireBytes && end == allocEnd:
			q.FreshIds, f.ok = packed(q.FreshIds, f.bytes)
		case f.field == 12 && f.wire == wireBytes && end == currentEnd:
			*last, f.ok = packed(*last, f.bytes)
		default:
			f.ok = false
		}
	}
	return f.ok
}

// AppendAllocReply appends the message's encoding.
func AppendAllocReply(b []byte, r *seqpb.AllocReply) ([]byte, error) {
	if len(r.Discontinuities) > 0 || len(r.Failures) > 0 || r.Routes != nil || r.Prefer != "" {
		return r.Marshal(b)
	}
	b = appendPacked(b, 1, r.First)
	b = appendPacked(b, 4, r.Replayed)
	b = appendUint(b, 5, r.WindowSinceMs)
	b = appendUint(b, 6, r.MapVersion)
	b = appendPacked(appendUint(b, 7, r.SetVersion), 9, r.Index)
	if r.More {
		b = appendUint(b, 10, 1)
	}
	if r.Congested {
		b = appendUint(b, 13, 1)
	}
	return appendUint(b, 14, uint64(r.TookMs)), nil
}

// ParseAllocReply decodes b into r, which must be empty. r keeps no reference to b.
func ParseAllocReply(b []byte, r *seqpb.AllocReply) error {
	f := fields{rest: b, ok: true}
	for f.ok && f.next() {
		switch {
		case f.field == 1 && f.wire == wireBytes:
			r.First, f.ok = packed(r.First, f.bytes)
		case f.field == 4 && f.wire == wireBytes:
			r.Replayed, f.ok = packed(r.Replayed, f.bytes)
		case f.field == 5 && f.wire == wireVarint:
			r.WindowSinceMs = f.num
		case f.field == 6 && f.wire == wireVarint:
			r.MapVersion = f.num
		case f.field == 7 && f.wire == wireVarint:
			r.SetVersion = f.num
		case f.field == 9 && f.wire == wireBytes:
			r.Index, f.ok = packed(r.Index, f.bytes)
		case f.field == 10 && f.wire == wireVarint && f.num <= 1:
			r.More = f.num == 1
		case f.field == 13 && f.wire == wireVarint && f.num <= 1:
			r.Congested = f.num == 1
		case f.field == 14 && f.wire == wireVarint && f.num <= 1<<32-1:
			r.TookMs = uint32(f.num)
		default:
			f.ok = false
		}
	}
	if f.ok {
		return nil
	}
	*r = seqpb.AllocReply{}
	return r.Unmarshal(b)
}

// reuseString returns b as a string. If b equals last, it returns last to avoid an allocation.
func reuseString(last string, b []byte) string {
	if last == string(b) {
		return last
	}
	return string(b)
}

// texts copies a message body once and returns its strings as substrings, to save allocations.
type texts struct {
	body   []byte
	all    string
	copied []byte
}

// bytesOf returns the field that f has just read, as a slice of a shared copy of the body.
func (t *texts) bytesOf(f *fields) []byte {
	if t.copied == nil {
		t.copied = append([]byte{}, t.body...)
	}
	end := len(t.body) - len(f.rest)
	return t.copied[end-len(f.bytes) : end : end]
}

func (t *texts) of(f *fields) string {
	if t.all == "" {
		t.all = string(t.body)
	}
	end := len(t.body) - len(f.rest)
	return t.all[end-len(f.bytes) : end]
}
