package disk

import (
	"bytes"
	"errors"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/storesvr/disk/format"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
)

func wantParcels(t *testing.T, s *Store, want parcels) {
	t.Helper()
	_, meta, err := s.Load()
	if err != nil || !reflect.DeepEqual(parcels(meta.Parcels), want) {
		t.Fatalf("loaded other parcels than the %d that were saved: %v", len(want), err)
	}
}

func TestParcelsSurviveRestartsAndSnapshots(t *testing.T) {
	dir, meta, large := t.TempDir(), testMeta(), strings.Repeat("x", 100_000)
	for i, want := range []parcels{
		{0: {"a", large, "c"}, 1: {"d"}},
		{0: {"a", ""}, 1: {"e", large}},
		nil,
		{1: {"f"}},
	} {
		s := openTest(t, dir, Options{})
		meta.Parcels = want
		if err := s.Checkpoint(t.Context(), uint64(i+1), meta); err != nil {
			t.Fatal(err)
		}
		mustClose(t, s)
		s = openTest(t, dir, Options{})
		wantParcels(t, s, want)

		view, err := s.Snapshot(uint64(i+1), meta)
		if err != nil {
			t.Fatal(err)
		}
		var snapshot, backup bytes.Buffer
		_, err = snapshots.Write(&snapshot, view)
		view.Close()
		mustClose(t, s)
		if err := errors.Join(err, snapshots.CopyWithoutRequests(&backup, bytes.NewReader(snapshot.Bytes()))); err != nil {
			t.Fatal(err)
		}
		other := openTest(t, t.TempDir(), Options{})
		for stream, want := range map[*bytes.Buffer]parcels{&snapshot: want, &backup: nil} {
			if _, err := other.Restore(stream, nil); err != nil {
				t.Fatal(err)
			}
			wantParcels(t, other, want)
		}
		mustClose(t, other)
	}
}

func TestGrowingParcelsStartCheckpoints(t *testing.T) {
	s, meta := openTest(t, t.TempDir(), Options{}), testMeta()
	defer mustClose(t, s)
	quarter := strings.Repeat("x", checkpointParcelBytes/4)
	var saved []uint64
	// The parcels grow, are loaded by their owners, and grow again.
	for i, quarters := range []int{1, 3, 4, 7, 1, 4, 5} {
		meta.Parcels = parcels{0: slices.Repeat([]string{quarter}, quarters)}
		s.Commit(uint64(i+1), meta)
		s.mu.Lock()
		err := s.await(t.Context(), func() bool { return len(s.savable()) == 0 })
		s.mu.Unlock()
		applied, _, loadErr := s.Load()
		if err := errors.Join(err, loadErr); err != nil {
			t.Fatal(err)
		}
		saved = append(saved, applied)
	}
	if want := []uint64{0, 0, 3, 3, 3, 3, 7}; !slices.Equal(saved, want) {
		t.Errorf("the saved index was %v, want %v", saved, want)
	}
}

func TestLostOrChangedPartOfAParcelIsDetected(t *testing.T) {
	for name, damage := range map[string]func(*bbolt.Tx) error{
		"first part": func(tx *bbolt.Tx) error { return tx.Bucket(bucketParcels).Delete(partKey(0, 0)) },
		"last part":  func(tx *bbolt.Tx) error { return tx.Bucket(bucketParcels).Delete(partKey(0, 1)) },
		"all parts":  func(tx *bbolt.Tx) error { return tx.DeleteBucket(bucketParcels) },
		"count":      func(tx *bbolt.Tx) error { return tx.Bucket(format.BucketMeta).Delete(keyParcels) },
		"swapped": func(tx *bbolt.Tx) error {
			return tx.Bucket(bucketParcels).Put(partKey(0, 0), format.Seal(partKey(0, 1), []byte("b")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir, meta := t.TempDir(), testMeta()
			meta.Parcels = parcels{0: {"a", "b"}}
			s := openTest(t, dir, Options{})
			if err := s.Checkpoint(t.Context(), 1, meta); err != nil {
				t.Fatal(err)
			}
			mustClose(t, s)
			db, err := format.OpenBolt(filepath.Join(dir, format.StateFile), stateOptions())
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(db.Update(damage), db.Close()); err != nil {
				t.Fatal(err)
			}
			s = openTest(t, dir, Options{})
			defer mustClose(t, s)
			if _, _, err := s.Load(); !errors.As(err, new(*format.CorruptError)) {
				t.Errorf("loaded with %v", err)
			}
		})
	}
}
