package backup

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// Heading is the first line of a backup file. The line has three parts: the text "SEQBACKUP 1", a
// hexadecimal CRC32C of the JSON, and this struct as JSON.
type Heading struct {
	// Made is the time of the backup. The backup covers every number issued until then.
	Made time.Time `json:"made"`
	Set  string    `json:"set"`
	// Covers records the Set's counter growth up to the backup, to judge later whether a restore is
	// still safe. It is zero in backups of a stopped store and in those made by version 0.2.0.
	Covers state.Coverage `json:"covers,omitzero"`
	// Applied is a lower bound on the Raft index of the backed-up state. It is zero if Covers is
	// zero.
	Applied uint64 `json:"applied,omitzero"`
}

const (
	headingMagic = "SEQBACKUP 1 "
	headingMax   = 4 << 10
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrNotOne is wrapped by the error for a file that is not a backup or is damaged.
var ErrNotOne = errors.New("not a whole backup")

// ErrNoHeader is wrapped, besides ErrNotOne, if nothing shows that the file has ever been a backup.
var ErrNoHeader = errors.New("it has no backup header")

type storedHeading struct {
	Heading
	Newer *newerFields `json:"newer,omitempty"`
}

func (h Heading) line() []byte {
	text, _ := json.Marshal(h) // marshaling plain data cannot fail
	return fmt.Appendf(nil, "%s%08x %s\n", headingMagic, crc32.Checksum(text, castagnoli), text)
}

func readHeading(r *bufio.Reader) (h storedHeading, err error) {
	line, err := r.ReadSlice('\n')
	text, ok := strings.CutPrefix(strings.TrimSuffix(string(line), "\n"), headingMagic)
	sum, text, spaced := strings.Cut(text, " ")
	if !ok {
		return h, fmt.Errorf("%w: %w", ErrNotOne, ErrNoHeader)
	}
	if err != nil || !spaced || sum != fmt.Sprintf("%08x", crc32.Checksum([]byte(text), castagnoli)) {
		return h, fmt.Errorf("%w: its header is damaged", ErrNotOne)
	}
	if err := json.Unmarshal([]byte(text), &h); err != nil {
		return h, fmt.Errorf("%w: heading: %w", ErrNotOne, err)
	}
	return h, nil
}

// Summary describes the contents of a backup.
type Summary struct {
	Heading
	Keys uint64
	// Sets names the cluster's Sets at the time of the backup.
	Sets []string
	// Untouched is the default counter value, used for keys that have no record in the backup.
	Untouched terms.Seq
	Checksum  string
	// Meta is the Set's metadata, including key spaces, users and Redis cutover settings.
	Meta *state.Meta
}

// PeakRate is the highest recent allocation rate of one key when the backup was made; 0 if unknown.
func (s *Summary) PeakRate() uint64 {
	return max(s.Covers.PeakRate, s.Meta.Recovery.Growth.PeakAt(s.Made))
}

// Counter is one key of a backup. For a named key, the backup has only the hash of the name.
type Counter struct {
	Space terms.Space
	Key   terms.Key
	// Most is the highest number that may have been issued for the key.
	Most terms.Seq
	// Bound is like Most, without a restore margin that the key has yet to get.
	Bound terms.Seq
	// Reserved is true if the key had a reserved range from which it could still issue numbers.
	Reserved bool
}

// Read verifies a whole backup and invokes the callback, which may be nil, for every key. The keys
// are valid only if Read succeeds.
func Read(r io.Reader, each func(Counter) error) (s Summary, err error) {
	if each == nil {
		return ReadHistory(r, nil)
	}
	return ReadHistory(r, func(c Counter, _ terms.Seq, _ []state.Gap) error { return each(c) })
}

// ReadHistory is like Read, but gives the callback two more values per key: the last number known
// to be issued, and the gaps (ranges of skipped numbers).
func ReadHistory(r io.Reader, each func(c Counter, issued terms.Seq, gaps []state.Gap) error) (s Summary, err error) {
	in := &input{from: r}
	defer func() { err = in.explain(err) }()
	b := bufio.NewReaderSize(in, headingMax)
	h, err := readHeading(b)
	if err != nil {
		return s, err
	}
	s.Heading = h.Heading
	sink := &reader{each: each, newer: h.Newer}
	sum, err := snapshots.Read(b, sink)
	if sink.failed != nil {
		return s, sink.failed
	}
	if err != nil {
		return s, err
	}
	s.Meta, s.Keys, s.Sets = sum.Meta, sum.Records, sum.Meta.Published.Map.Sets
	s.Untouched, s.Checksum = sum.Meta.Untouched, fmt.Sprintf("%08x", sum.Checksum)
	return s, nil
}

// ReadHead reads only the header and the metadata of a backup, which have their own checksums. The
// summary lacks Keys and Checksum. After an error, it still has its Heading if that is intact. applied
// is the Raft index of the data.
func ReadHead(r io.Reader) (s Summary, applied uint64, err error) {
	in := &input{from: r}
	defer func() { err = in.explain(err) }()
	b := bufio.NewReaderSize(in, headingMax)
	h, err := readHeading(b)
	if err != nil {
		return s, 0, err
	}
	s.Heading = h.Heading
	source, err := snapshots.NewSource(b)
	if err != nil {
		return s, 0, err
	}
	applied, s.Meta = source.Head()
	h.Newer.restore(s.Meta)
	s.Sets, s.Untouched = s.Meta.Published.Map.Sets, s.Meta.Untouched
	return s, applied, nil
}

// input tells a failure to read from damage in what was read.
type input struct {
	from    io.Reader
	failure error
}

func (in *input) Read(b []byte) (int, error) {
	n, err := in.from.Read(b)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		in.failure = err
	}
	return n, err
}

func (in *input) explain(err error) error {
	if err != nil && in.failure != nil {
		return in.failure
	}
	if errors.As(err, new(*format.SnapshotError)) {
		return fmt.Errorf("%w: %w", ErrNotOne, err)
	}
	return err
}

type reader struct {
	each func(Counter, terms.Seq, []state.Gap) error
	// failed is the error from the caller's callback, which must not be reported as a damaged
	// backup.
	failed error
	newer  *newerFields
	meta   *state.Meta
	spaces map[terms.SpaceID]terms.Space
}

func (r *reader) Head(_ uint64, meta *state.Meta) error {
	r.newer.restore(meta)
	r.meta, r.spaces = meta, map[terms.SpaceID]terms.Space{}
	for _, sp := range meta.Spaces() {
		r.spaces[sp.ID] = sp
	}
	return nil
}

func (r *reader) Record(k terms.Key, rec state.Record, gaps []state.Gap) error {
	if r.each == nil {
		return nil
	}
	sp, ok := r.spaces[k.Space]
	if !ok {
		return fmt.Errorf("key %v belongs to no space", k)
	}
	most := r.meta.MostIssuedIn(k.Space, rec)
	// A margin that is still to be added shows that the key has not been used since the last restore.
	reserved := rec.Bound > rec.Floor && most == rec.Bound
	r.failed = r.each(Counter{Space: sp, Key: k, Most: most, Bound: rec.Bound, Reserved: reserved}, rec.Floor, gaps)
	return r.failed
}

func (r *reader) Finish() error { return nil }
