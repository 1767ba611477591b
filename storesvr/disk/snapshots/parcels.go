package snapshots

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/format"
)

// A chunk of kind chunkParcel holds a section's number and the next part of its parcel.
const sectionBytes = 4

func (c *chunkWriter) parcels(all map[terms.Section][]string) error {
	var payload []byte
	for _, sec := range slices.Sorted(maps.Keys(all)) {
		for _, part := range all[sec] {
			payload = append(binary.LittleEndian.AppendUint32(payload[:0], uint32(sec)), part...)
			if err := c.chunk(chunkParcel, payload); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Reader) parcels(sections int) (all map[terms.Section][]string, err error) {
	for {
		if next, _ := c.r.Peek(1); len(next) == 0 || next[0] != chunkParcel {
			return all, nil
		}
		_, payload, _, err := c.chunk()
		if err != nil {
			return nil, err
		}
		if len(payload) < sectionBytes || int(binary.LittleEndian.Uint32(payload)) >= sections {
			return nil, &format.SnapshotError{What: "packed counters of an unknown section"}
		}
		if all == nil {
			all = map[terms.Section][]string{}
		}
		sec := terms.Section(binary.LittleEndian.Uint32(payload))
		all[sec] = append(all[sec], string(payload[sectionBytes:]))
	}
}
