package requestid

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Export is a section's deduplication cache, as sent to the section's new owner.
type Export struct {
	// Since is the time, in Unix ms, from which Entries includes every response. Since is 0 if the
	// section has no cache.
	Since   uint64
	Entries []Entry
}

// Used reports whether the section has a cache worth transferring, that is, whether it has seen a
// request ID or imported a cache.
func (t *Window) Used(no terms.Section) bool {
	defer t.arena.Guard().Enter().Exit()
	return t.records.Since(no) != 0
}

// NotBefore declares that the section's cache is incomplete before the given time, in Unix ms. Call
// it before serving keys that migrated to this node without their request IDs.
func (t *Window) NotBefore(no terms.Section, ms uint64) {
	defer t.arena.Guard().Enter().Exit()
	if t.records.Since(no) == 0 {
		return
	}
	s, err := t.lock(no, ms)
	if err != nil {
		return
	}
	defer s.mu.Unlock()
	if s.since < ms {
		s.since = ms
		t.records.NoteSince(no, ms)
	}
}

// export copies a section's newest cache records, up to the limit. Export.Since in the result is
// later than every record that the limit excluded. The copy is complete only if the section has stopped
// serving and has no calls in flight.
func (t *Window) export(no terms.Section, now uint64, limit int) (Export, error) {
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return Export{}, err
	}
	defer s.mu.Unlock()
	e := Export{Since: s.sinceForAll()}
	e.Entries = slices.Grow(e.Entries, min(s.index.live, limit))
	pages := s.pages
	if excess := len(pages) - limit/pageEntries; excess > 0 {
		pages = slices.SortedFunc(slices.Values(pages), byAge)
		e.Since = max(e.Since, pages[excess-1].newest+1)
		pages = pages[excess:]
	}
	for _, p := range pages {
		if p.newest+t.longest() < now {
			continue
		}
		for i := range p.next {
			if r, used, _ := readEntry(entryAt(p.mem.Words, i), p.base, p.salt); used && r.At+t.longest() >= now {
				r.Space = p.space
				e.Entries = append(e.Entries, r)
			}
		}
	}
	return e.shifted(t.records.Clock().StepMS()), nil
}

// Parting returns the cache to send to a section's new owner. It is empty if the section has none.
func (t *Window) Parting(no terms.Section, now uint64) (Export, error) {
	if !t.Used(no) {
		return Export{}, nil
	}
	return t.export(no, now, transferMax)
}

// Import adds the previous owner's records to a section's deduplication cache, without overwriting
// any. Call it before serving the section, or Window.Since will not report that the cache covers
// these older requests.
func (t *Window) Import(no terms.Section, e Export, now uint64) error {
	defer t.arena.Guard().Enter().Exit()
	s, err := t.lock(no, now)
	if err != nil {
		return err
	}
	defer s.mu.Unlock()
	e = e.shifted(-t.records.Clock().StepMS())
	early := !s.begun && e.Since != 0 && e.Since < s.since
	was := s.since
	if early {
		s.since = e.Since
	}
	s.importing = true
	defer func() { s.importing = false }()
	entries := slices.Clone(e.Entries)
	slices.SortStableFunc(entries, func(a, b Entry) int { return int(int64(a.At) - int64(b.At)) })
	s.index.resize(s.index.live+len(entries), s.digestA)
	for _, r := range entries {
		if r.At+t.longest() < now || r.First == 0 || r.Count == 0 {
			continue
		}
		if err := s.insert(r); err != nil {
			s.since = max(s.since, was)
			t.records.NoteSince(no, s.sinceForAll())
			return err
		}
	}
	t.records.NoteSince(no, s.sinceForAll())
	return nil
}

const (
	exportVersion = 3
	exportHead    = 1 + 8 + 4 + 4
	exportEntry   = 8 + 8 + 8 + 4 + 8 + 2
	exportTail    = 4
)

// Append appends the binary encoding of the Export to dst.
func (e Export) Append(dst []byte) []byte {
	start := len(dst)
	dst = slices.Grow(dst, exportHead+len(e.Entries)*exportEntry+exportTail)
	dst = append(dst, exportVersion)
	dst = binary.LittleEndian.AppendUint64(dst, e.Since)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(e.Entries)))
	dst = binary.LittleEndian.AppendUint32(dst, 0) // The format has a count of further keys, which is always zero.
	for _, r := range e.Entries {
		dst = binary.LittleEndian.AppendUint64(dst, r.A)
		dst = binary.LittleEndian.AppendUint64(dst, r.B)
		dst = binary.LittleEndian.AppendUint64(dst, uint64(r.First))
		dst = binary.LittleEndian.AppendUint32(dst, r.countWord())
		dst = binary.LittleEndian.AppendUint64(dst, r.At)
		dst = binary.LittleEndian.AppendUint16(dst, uint16(r.Space))
	}
	return binary.LittleEndian.AppendUint32(dst, crc32.ChecksumIEEE(dst[start:]))
}

// DecodeExport parses and validates an Export that was encoded by Export.Append.
func DecodeExport(b []byte) (Export, error) {
	if len(b) < exportHead+exportTail {
		return Export{}, fmt.Errorf("deduplication cache: %d bytes are too few", len(b))
	}
	if b[0] != exportVersion {
		return Export{}, fmt.Errorf("deduplication cache: version %d, this binary has %d", b[0], exportVersion)
	}
	body, tail := b[:len(b)-exportTail], b[len(b)-exportTail:]
	if crc32.ChecksumIEEE(body) != binary.LittleEndian.Uint32(tail) {
		return Export{}, errors.New("deduplication cache: the checksum does not match")
	}
	e := Export{Since: binary.LittleEndian.Uint64(b[1:])}
	n := int(binary.LittleEndian.Uint32(b[9:]))
	if len(body) != exportHead+n*exportEntry {
		return Export{}, fmt.Errorf("deduplication cache: %d bytes for %d entries", len(b), n)
	}
	e.Entries = slices.Grow(e.Entries, n)
	for p := body[exportHead:]; len(p) > 0; p = p[exportEntry:] {
		r := Entry{
			Digest:   Digest{A: binary.LittleEndian.Uint64(p), B: binary.LittleEndian.Uint64(p[8:])},
			First:    terms.Seq(binary.LittleEndian.Uint64(p[16:])),
			Count:    binary.LittleEndian.Uint32(p[24:]) &^ afterGapBit,
			At:       binary.LittleEndian.Uint64(p[28:]),
			Space:    terms.SpaceID(binary.LittleEndian.Uint16(p[36:])),
			AfterGap: binary.LittleEndian.Uint32(p[24:])&afterGapBit != 0,
		}
		if r.B > lowBits48 || r.First == 0 || r.First > terms.MaxSeq || r.Count == 0 || r.At > lowBits48 {
			return Export{}, fmt.Errorf("deduplication cache: entry %d is invalid", len(e.Entries))
		}
		e.Entries = append(e.Entries, r)
	}
	return e, nil
}

const (
	// partEntries is the maximum number of records in one chunk, about 720 kB.
	partEntries = 20_000
	// messageBytes is the approximate size limit of a message that has several chunks.
	messageBytes = 800_000
	// partsMax and transferMax limit the chunks and records sent for one section, because the
	// section cannot be served during the transfer.
	partsMax    = 64
	transferMax = partsMax * partEntries
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksum covers a chunk's content and metadata, and the request's cluster and sessions.
func checksum(req *seqpb.TakeWindowRequest, p *seqpb.WindowPart) uint32 {
	b := make([]byte, 0, 64+len(req.ClusterId))
	b = append(b, req.ClusterId...)
	for _, v := range []uint64{
		req.FromSession, req.ToSession, uint64(p.Section), p.Epoch, uint64(p.Part), uint64(p.Parts), p.TakenMs,
	} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return crc32.Update(crc32.Checksum(b, castagnoli), castagnoli, p.Window)
}

// split encodes an export as one or more chunks. It returns nil if the export is too large to send.
func split(e Export) (parts [][]byte) {
	if len(e.Entries) > transferMax {
		return nil
	}
	for records := range slices.Chunk(e.Entries, partEntries) {
		parts = append(parts, Export{Since: e.Since, Entries: records}.Append(nil))
	}
	if parts == nil {
		parts = append(parts, Export{Since: e.Since}.Append(nil))
	}
	return parts
}

func read(req *seqpb.TakeWindowRequest, p *seqpb.WindowPart) (Export, error) {
	switch {
	case p == nil:
		return Export{}, fmt.Errorf("an empty part")
	case p.Checksum != checksum(req, p):
		return Export{}, fmt.Errorf("section %d, part %d: the checksum does not match", p.Section, p.Part)
	case p.Parts == 0 || p.Parts > partsMax || p.Part >= p.Parts:
		return Export{}, fmt.Errorf("section %d: part %d of %d, of which at most %d are allowed", p.Section, p.Part, p.Parts, partsMax)
	case p.Epoch == 0 || p.TakenMs == 0:
		return Export{}, fmt.Errorf("section %d: epoch %d, taken at %d", p.Section, p.Epoch, p.TakenMs)
	}
	e, err := DecodeExport(p.Window)
	switch {
	case err != nil:
		return Export{}, fmt.Errorf("section %d, part %d: %w", p.Section, p.Part, err)
	case e.Since == 0 || len(e.Entries) > partEntries:
		return Export{}, fmt.Errorf("section %d, part %d: %d records since %d", p.Section, p.Part, len(e.Entries), e.Since)
	}
	return e, nil
}
