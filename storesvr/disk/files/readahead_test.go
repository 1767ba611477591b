package files

import (
	"encoding/binary"
	"errors"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
)

func TestReadAheadFindsTheLeafOfEachKey(t *testing.T) {
	db, err := OpenBolt(filepath.Join(t.TempDir(), StateFile), BoltOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	key := func(n int) []byte { return binary.BigEndian.AppendUint32(nil, uint32(n)) }
	const entries = 3000 // enough for two levels of branch pages
	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket(BucketRecords)
		for n := 0; err == nil && n < entries; n++ {
			err = bucket.Put(key(2*n), make([]byte, 700))
		}
		return err
	})
	err = errors.Join(err, db.View(func(bolt *bbolt.Tx) error {
		tx := NewTx(bolt, nil)
		tree := tx.recordTree()
		for n := range 2 * entries {
			floor, _ := tx.Bucket(BucketRecords).Cursor().Seek(key(n - n%2))
			if leaf, _ := tree.leafOf(key(n)); uintptr(leaf) != tx.Page(floor) || tree.branchLevels < 2 {
				t.Fatalf("key %d is in page %d, not %d, below %d levels", n, tx.Page(floor), leaf, tree.branchLevels)
			}
		}
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
}
