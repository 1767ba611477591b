package backup

import (
	"bufio"
	"cmp"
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
	// Recovered is zero unless a recovery has written the backup, of its result.
	Recovered Recovered `json:"recovered,omitzero"`
}

// Recovered describes a recovery.
type Recovered struct {
	// Margin is what it has added to the counters, without the margins of earlier ones.
	Margin terms.Seq `json:"margin"`
	// Exports has the modification times of its files of counters, in Unix nanoseconds.
	Exports []int64 `json:"exports,omitempty"`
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

// Line returns the heading as it is stored. A snapshot without request IDs, parcels and grants completes the backup.
func (h Heading) Line() []byte {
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
	// Issued is the last number known to be issued, and Gaps are the ranges of skipped numbers.
	Issued terms.Seq
	Gaps   []state.Gap
}

// Read verifies a whole backup and invokes the callback, which may be nil, for every key. The keys
// are valid only if Read succeeds.
func Read(r io.Reader, each func(Counter) error) (s Summary, err error) {
	in := &input{from: r}
	defer func() { err = in.explain(err) }()
	s, body, err := in.head()
	if err != nil {
		return s, err
	}
	spaces := map[terms.SpaceID]terms.Space{}
	for _, sp := range s.Meta.Spaces() {
		spaces[sp.ID] = sp
	}
	// An error from the caller's callback must not be reported as a damaged backup.
	var failed error
	err = body.Each(func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		if each == nil {
			return nil
		}
		sp, ok := spaces[k.Space]
		if !ok {
			return fmt.Errorf("key %v belongs to no space", k)
		}
		most := s.Meta.MostIssuedIn(k.Space, rec)
		// A margin that is still to be added shows that the key has not been used since the last restore.
		reserved := rec.Bound > rec.Floor && most == rec.Bound
		failed = each(Counter{Space: sp, Key: k, Most: most, Bound: rec.Bound, Reserved: reserved, Issued: rec.Floor, Gaps: gaps})
		return failed
	})
	if err != nil {
		return s, cmp.Or(failed, err)
	}
	s.Keys, s.Checksum = body.Summary().Records, fmt.Sprintf("%08x", body.Summary().Checksum)
	return s, nil
}

// ReadHead reads only the header and the metadata of a backup, which have their own checksums. The
// summary lacks Keys and Checksum. After an error, it still has its Heading if that is intact. applied
// is the Raft index of the data.
func ReadHead(r io.Reader) (s Summary, applied uint64, err error) {
	in := &input{from: r}
	s, body, err := in.head()
	if err != nil {
		return s, 0, in.explain(err)
	}
	return s, body.Summary().Applied, nil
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

// head reads a backup up to its records.
func (in *input) head() (s Summary, body *snapshots.Reader, err error) {
	b := bufio.NewReaderSize(in, headingMax)
	h, err := readHeading(b)
	if err != nil {
		return s, nil, err
	}
	s.Heading = h.Heading
	if body, err = snapshots.NewSource(b); err != nil {
		return s, nil, err
	}
	_, s.Meta = body.Head()
	h.Newer.restore(s.Meta)
	s.Sets, s.Untouched = s.Meta.Published.Map.Sets, s.Meta.Untouched
	return s, body, nil
}
