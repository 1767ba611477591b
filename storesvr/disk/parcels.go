package disk

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// Each part of a parcel is one entry, under its section and position. The meta bucket holds the
// number of entries, so that a lost one is noticed. Neither exists while no handover is under way.
var bucketParcels, keyParcels = []byte("parcels"), []byte("parcels")

// parcels is a value of state.Meta.Parcels.
type parcels map[terms.Section][]string

func (p parcels) bytes() (n int) {
	for _, parts := range p {
		for _, part := range parts {
			n += len(part)
		}
	}
	return n
}

const partKeyBytes = 8

func partKey(sec terms.Section, part int) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(sec)), uint32(part))
}

func parsePartKey(key []byte) (sec terms.Section, part int, ok bool) {
	if len(key) != partKeyBytes {
		return 0, 0, false
	}
	return terms.Section(binary.BigEndian.Uint32(key)), int(binary.BigEndian.Uint32(key[4:])), true
}

// write saves the parcels. It writes only the parts that have changed.
func (p parcels) write(tx *bbolt.Tx) error {
	if len(p) == 0 {
		if tx.Bucket(bucketParcels) == nil {
			return nil
		}
		return errors.Join(tx.DeleteBucket(bucketParcels), tx.Bucket(format.BucketMeta).Delete(keyParcels))
	}
	bucket, err := tx.CreateBucketIfNotExists(bucketParcels)
	if err != nil {
		return err
	}
	if err := p.deleteOthers(bucket); err != nil {
		return err
	}
	var count uint64
	for _, sec := range slices.Sorted(maps.Keys(p)) {
		for i, part := range p[sec] {
			count++
			key := partKey(sec, i)
			if stored, err := format.Unseal(key, bucket.Get(key)); err == nil && string(stored) == part {
				continue
			}
			if err := bucket.Put(key, format.Seal(key, []byte(part))); err != nil {
				return err
			}
		}
	}
	return putMeta(tx, keyParcels, binary.LittleEndian.AppendUint64(nil, count))
}

func (p parcels) deleteOthers(bucket *bbolt.Bucket) error {
	var others [][]byte
	err := bucket.ForEach(func(key, _ []byte) error {
		if sec, part, ok := parsePartKey(key); !ok || part >= len(p[sec]) {
			others = append(others, slices.Clone(key))
		}
		return nil
	})
	for _, key := range others {
		err = errors.Join(err, bucket.Delete(key))
	}
	return err
}

func readParcels(path string, tx *format.Tx) (parcels, error) {
	sealed, bucket := tx.Bucket(format.BucketMeta).Get(keyParcels), tx.Bucket(bucketParcels)
	if sealed == nil && bucket == nil {
		return nil, nil
	}
	p := parcels{}
	if err := p.read(sealed, bucket); err != nil {
		return nil, &format.CorruptError{Path: path, What: "packed counters", Err: err}
	}
	return p, nil
}

func (p parcels) read(sealedCount []byte, bucket *bbolt.Bucket) error {
	want, err := format.Unseal(keyParcels, sealedCount)
	if err != nil {
		return err
	}
	if bucket == nil {
		return errors.New("their bucket is missing")
	}
	var count uint64
	err = bucket.ForEach(func(key, sealed []byte) error {
		sec, position, ok := parsePartKey(key)
		if !ok || position != len(p[sec]) {
			return fmt.Errorf("entry %x is out of place", key)
		}
		part, err := format.Unseal(key, sealed)
		p[sec] = append(p[sec], string(part))
		count++
		return err
	})
	if err == nil && !slices.Equal(want, binary.LittleEndian.AppendUint64(nil, count)) {
		return errors.New("a part is missing")
	}
	return err
}
