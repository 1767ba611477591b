package format

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func TestReadAheadFindsTheBlockOfEachKey(t *testing.T) {
	db, err := OpenBolt(filepath.Join(t.TempDir(), StateFile), BoltOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	key := func(n int) []byte { return binary.BigEndian.AppendUint64([]byte{0, byte(n / 4000)}, uint64(n%4000)) }
	const entries = 3000 // enough for two levels of branch pages
	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket(BucketRecords)
		for n := 0; err == nil && n < entries; n++ {
			entry := Link{Key: key(2 * n), Value: make([]byte, 700)}
			err = bucket.Put(entry.Key, entry.Sealed())
		}
		return err
	})
	err = errors.Join(err, db.View(func(bolt *bbolt.Tx) error {
		tx := NewTx(bolt, nil)
		var seeks []Seek
		for n := range 2 * entries {
			seeks = append(seeks, Seek{Space: uint16(n / 4000), Group: uint64(n % 4000)})
		}
		visited := 0
		tx.ReadAhead(seeks, true, func(n int, entry Link) {
			visited++
			if !bytes.Equal(entry.Key, key(n-n%2)) {
				t.Fatalf("the search for key %x ended at %x", key(n), entry.Key)
			}
		})
		if visited != len(seeks) {
			t.Errorf("%d of %d searches found an entry", visited, len(seeks))
		}
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
}
