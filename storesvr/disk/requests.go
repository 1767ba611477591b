package disk

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/requestlog"
)

// Request IDs for deduplication are stored in numbered chunks. A header in the meta bucket lists
// the chunks that must exist. Only Sets with exact spaces store request IDs.
var bucketRequests = []byte("requests")

// requestsPlace says where one log of request IDs is stored: the key of its header, and the prefix
// of its chunks' keys.
type requestsPlace struct{ header, prefix string }

var placeOfRequests, placeOfGenerated = requestsPlace{"requests", ""}, requestsPlace{"generated", "g"}

func (p requestsPlace) chunkKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(p.prefix), number)
}

// requestLogs holds the logs of state.Meta.Requests and state.Meta.Generated.
type requestLogs struct{ requests, generated requestlog.Log }

func requestLogsOf(m *state.Meta) *requestLogs {
	return &requestLogs{m.Requests.Clone(), m.Generated.Clone()}
}

// write saves the request IDs. It writes only what has changed since the last save.
func (l *requestLogs) write(tx *bbolt.Tx) error {
	return errors.Join(placeOfRequests.write(tx, &l.requests), placeOfGenerated.write(tx, &l.generated))
}

func (p requestsPlace) write(tx *bbolt.Tx, l *requestlog.Log) error {
	if !l.Used() {
		return nil
	}
	header := []byte(p.header)
	var stored requestlog.Header
	var entries uint64
	if sealed := tx.Bucket(format.BucketMeta).Get(header); sealed != nil {
		head, err := format.Unseal(header, sealed)
		if err == nil {
			stored, entries, err = requestlog.ParseHead(head)
		}
		if err != nil {
			return &format.CorruptError{Path: tx.DB().Path(), What: "request IDs", Err: err}
		}
	}
	bucket, err := tx.CreateBucketIfNotExists(bucketRequests)
	if err != nil {
		return err
	}
	// A log grows at its end and is evicted from its beginning, so a full chunk never changes. The file has
	// the full chunks from stored.First to unfinished-1, and perhaps a part of the chunk numbered unfinished.
	unfinished := stored.First + entries/requestlog.ChunkEntries
	// Delete the stored chunks that have been evicted since.
	for n := stored.First; n < l.First && n <= unfinished; n++ {
		if err := bucket.Delete(p.chunkKey(n)); err != nil {
			return err
		}
	}
	// Write the chunks that the file lacks, or has only in part.
	for n := max(unfinished, l.First); n < l.First+uint64(len(l.Chunks)); n++ {
		key, c := p.chunkKey(n), &l.Chunks[n-l.First]
		if err := bucket.Put(key, format.Seal(key, c.Append(make([]byte, 0, len(c.Entries)*requestlog.EntryBytes+32)))); err != nil {
			return err
		}
	}
	return putMeta(tx, header, l.AppendHead(nil))
}

func readRequests(path string, tx *format.Tx, m *state.Meta) (err error) {
	if m.Requests, err = placeOfRequests.read(path, tx); err != nil {
		return err
	}
	m.Generated, err = placeOfGenerated.read(path, tx)
	return err
}

func (p requestsPlace) read(path string, tx *format.Tx) (l requestlog.Log, err error) {
	header := []byte(p.header)
	head, bucket := tx.Bucket(format.BucketMeta).Get(header), tx.Bucket(bucketRequests)
	switch {
	case head == nil && !p.hasChunks(bucket):
		return l, nil
	case bucket == nil:
		err = errors.New("their bucket is missing")
	default:
		head, err = format.Unseal(header, head)
	}
	if err == nil {
		l, err = requestlog.Parse(head, func(n uint64) ([]byte, error) { return format.Unseal(p.chunkKey(n), bucket.Get(p.chunkKey(n))) })
	}
	if err != nil {
		return l, &format.CorruptError{Path: path, What: "request IDs", Err: err}
	}
	return l, nil
}

func (p requestsPlace) hasChunks(bucket *bbolt.Bucket) bool {
	if bucket == nil {
		return false
	}
	first := p.chunkKey(0)
	key, _ := bucket.Cursor().Seek(first)
	return len(key) == len(first)
}
