package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// newerHead is an applied index, followed by metadata of the next cluster version.
var newerHead = []byte{8: state.MaxVersion + 1}

func requireNewer(t *testing.T, what string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "written by a newer release") || strings.Contains(err.Error(), "corrupt") ||
		strings.Contains(err.Error(), format.RemedyWipe) || errors.As(err, new(*format.SnapshotError)) || errors.As(err, new(*format.IOError)) {
		t.Errorf("%s: %v", what, err)
	}
}

func TestStateFileOfANewerReleaseIsNotCalledCorrupt(t *testing.T) {
	dir := t.TempDir()
	if err := Create(dir); err != nil {
		t.Fatal(err)
	}
	db, err := format.OpenBolt(filepath.Join(dir, format.StateFile), stateOptions())
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucket([]byte("a later feature"))
		if err != nil {
			return err
		}
		return errors.Join(bucket.Put([]byte("key"), []byte("value")), putHead(tx, newerHead))
	})
	if err = errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	_, err = Open(dir, Options{})
	requireNewer(t, "open", err)
	_, err = VerifyState(dir)
	requireNewer(t, "verify", err)
}

func TestSnapshotOfANewerReleaseIsNotCalledDamaged(t *testing.T) {
	const snapshotVersion, chunkHead = 2, 1
	chunk := binary.LittleEndian.AppendUint32([]byte{chunkHead}, uint32(len(newerHead)))
	chunk = binary.LittleEndian.AppendUint32(chunk, crc32.Update(crc32.Checksum(chunk, format.Castagnoli), format.Castagnoli, newerHead))
	stream := binary.LittleEndian.AppendUint32([]byte(snapshots.SnapshotMagic), snapshotVersion)
	_, err := snapshots.NewSource(bytes.NewReader(append(append(stream, chunk...), newerHead...)))
	requireNewer(t, "read", err)
}
