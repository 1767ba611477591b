package backup

import (
	"bytes"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

// copyState writes the snapshot of a backup.
func copyState(w io.Writer, snapshot io.Reader) error {
	// Only the metadata tells whether the records can be copied without being decoded. It is in the
	// first chunk.
	var start bytes.Buffer
	meta, err := snapshots.ReadMeta(io.TeeReader(snapshot, &start))
	if err != nil {
		return err
	}
	snapshot = io.MultiReader(&start, snapshot)
	if !slices.ContainsFunc(meta.Sections, func(s state.SectionState) bool { return len(s.Grants) > 0 }) {
		return snapshots.CopyWithoutRequests(w, snapshot)
	}
	source, err := snapshots.NewSource(snapshot)
	if err != nil {
		return err
	}
	_, stored := source.Head()
	// Encoding the metadata drops the request IDs and parcels.
	reduced, err := codec.DecodeMeta(codec.EncodeMeta(nil, stored))
	if err != nil {
		return err
	}
	for i := range reduced.Sections {
		reduced.Sections[i].Grants = nil
	}
	_, err = snapshots.Write(w, withMeta{granted{source}, &reduced})
	return err
}

type withMeta struct {
	snapshots.Source
	meta *state.Meta
}

func (s withMeta) Head() (uint64, *state.Meta) {
	applied, _ := s.Source.Head()
	return applied, s.meta
}

// granted applies the grants of a snapshot to its records, so that no reader of a backup needs to know
// them.
type granted struct{ snapshots.Source }

func (s granted) Each(visit func(terms.Key, state.Record, []state.Gap) error) error {
	_, meta := s.Head()
	return s.Source.Each(func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		rec, gaps = meta.Granted(k, rec, gaps)
		return visit(k, rec, gaps)
	})
}
