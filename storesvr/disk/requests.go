package disk

import (
	"encoding/binary"
	"errors"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/files"
	"github.com/seqsvr/seqsvr/storesvr/internal/requestlog"
)

// Request IDs for deduplication are stored in numbered chunks. A header in the meta bucket lists
// the chunks that must exist. Only Sets with exact (gap-free) key spaces store request IDs.
var bucketRequests, keyRequests = []byte("requests"), []byte("requests")

func chunkKey(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// writeRequests saves the recent request IDs. It writes only what has changed since the last save.
func writeRequests(tx *bbolt.Tx, l *requestlog.Log) error {
	if l == nil || !l.Used() {
		return nil
	}
	var stored requestlog.Header
	var entries uint64
	if sealed := tx.Bucket(files.BucketMeta).Get(keyRequests); sealed != nil {
		head, err := files.Unseal(keyRequests, sealed)
		if err == nil {
			stored, entries, err = requestlog.ParseHead(head)
		}
		if err != nil {
			return &files.CorruptError{Path: tx.DB().Path(), What: "request IDs", Err: err}
		}
	}
	bucket, err := tx.CreateBucketIfNotExists(bucketRequests)
	if err != nil {
		return err
	}
	unfinished := stored.First + entries/requestlog.ChunkEntries
	for n := stored.First; n < l.First && n <= unfinished; n++ {
		if err := bucket.Delete(chunkKey(n)); err != nil {
			return err
		}
	}
	for n := max(unfinished, l.First); n < l.First+uint64(len(l.Chunks)); n++ {
		key, c := chunkKey(n), &l.Chunks[n-l.First]
		if err := bucket.Put(key, files.Seal(key, c.Append(make([]byte, 0, len(c.Entries)*requestlog.EntryBytes+32)))); err != nil {
			return err
		}
	}
	return putMeta(tx, keyRequests, l.AppendHead(nil))
}

func readRequests(path string, tx *files.Tx) (l requestlog.Log, err error) {
	head, bucket := tx.Bucket(files.BucketMeta).Get(keyRequests), tx.Bucket(bucketRequests)
	switch {
	case head == nil && bucket == nil:
		return l, nil
	case bucket == nil:
		err = errors.New("their bucket is missing")
	default:
		head, err = files.Unseal(keyRequests, head)
	}
	if err == nil {
		l, err = requestlog.Parse(head, func(n uint64) ([]byte, error) { return files.Unseal(chunkKey(n), bucket.Get(chunkKey(n))) })
	}
	if err != nil {
		return l, &files.CorruptError{Path: path, What: "request IDs", Err: err}
	}
	return l, nil
}
