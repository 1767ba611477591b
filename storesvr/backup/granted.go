package backup

import (
	"bytes"
	"io"
	"slices"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// This file turns a snapshot into the body of a backup.
//
// After a machine loss, a section's next owner reserves numbers for all its keys with one grant. The grant is
// kept in the metadata, and the leader updates the keys' records only later. A snapshot from that time thus has
// records whose bounds are too low by themselves, and a restore from them would repeat numbers. A backup
// therefore has the grants applied to its records, so that none of its readers needs to know them.

// copyState writes the body of a backup. It leaves out the snapshot's request IDs and parcels.
func copyState(w io.Writer, snapshot io.Reader) error {
	// The metadata is in the first chunk, which is read twice.
	var start bytes.Buffer
	meta, err := snapshots.ReadMeta(io.TeeReader(snapshot, &start))
	if err != nil {
		return err
	}
	snapshot = io.MultiReader(&start, snapshot)
	// Usually there is no grant, and the records can be copied without being decoded.
	if !slices.ContainsFunc(meta.Sections, func(s state.SectionState) bool { return len(s.Grants) > 0 }) {
		return snapshots.CopyWithoutRequests(w, snapshot)
	}
	source, err := snapshots.NewSource(snapshot)
	if err != nil {
		return err
	}
	for i := range meta.Sections {
		meta.Sections[i].Grants = nil
	}
	_, err = snapshots.Write(w, grantsApplied{source, meta})
	return err
}

// grantsApplied is a snapshot whose grants have moved from its metadata into its records.
type grantsApplied struct {
	original snapshots.Source
	// meta is the original's metadata without its grants, request IDs and parcels.
	meta *state.Meta
}

func (s grantsApplied) Head() (uint64, *state.Meta) {
	applied, _ := s.original.Head()
	return applied, s.meta
}

func (s grantsApplied) Each(visit func(terms.Key, state.Record, []state.Gap) error) error {
	_, withGrants := s.original.Head()
	return s.original.Each(func(k terms.Key, rec state.Record, gaps []state.Gap) error {
		rec, gaps = withGrants.Granted(k, rec, gaps)
		return visit(k, rec, gaps)
	})
}
