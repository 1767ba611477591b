package backup

import (
	"bufio"
	"bytes"
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/sets"
	"github.com/seqsvr/seqsvr/storesvr/disk/snapshots"
	"github.com/seqsvr/seqsvr/storesvr/state"
	"github.com/seqsvr/seqsvr/storesvr/state/codec"
)

func TestNoOlderSeqctlCanRestoreADroppedSpace(t *testing.T) {
	s := state.New(state.NewMapKeys())
	spaces := append(terms.DefaultSpaces(), terms.Space{ID: 3, Name: "trial", Kind: terms.KindName, Exact: true})
	genesis := state.Genesis{Cluster: "c", ClusterID: "id", Set: "s1", Sections: 1, Spaces: spaces}.OwningAll()
	upgrade := state.SetVersion{Version: state.MaxVersion}
	for _, c := range []state.Command{genesis, upgrade, state.DropSpace{Space: "trial"}} {
		if rep := s.Apply(s.Applied+1, c); rep.Refusal != state.OK {
			t.Fatal(rep.Detail)
		}
	}
	for version := range uint32(state.DropSpaceVersion) {
		var file bytes.Buffer
		_, err := WriteFor(t.Context(), &file, "s1", takenOver{s}, version)
		testenv.Must(t, err)
		current, err := Read(bytes.NewReader(file.Bytes()), nil)
		testenv.Must(t, err)
		if !reflect.DeepEqual(current.Meta.Spaces(), s.Spaces()) || state.Check(&state.State{Meta: *current.Meta}) != nil {
			t.Errorf("version %d: this release reads the spaces %+v", version, current.Meta.Spaces())
		}

		// An older release reads the snapshot, and replaces its spaces by those of the header.
		body := bufio.NewReader(&file)
		header, err := readHeading(body)
		testenv.Must(t, err)
		old, err := snapshots.ReadMeta(body)
		testenv.Must(t, err)
		format := uint32(codec.EncodeMeta(nil, old)[0])
		if readable := format <= max(version, 1); readable != (version >= state.RoundVersion) {
			t.Errorf("version %d gets the format %d", version, format)
		} else if readable {
			for _, seen := range append(header.Newer.Spaces, old.Spaces()[2]) {
				if sets.NewDirectory("s1", spaces[:2]).AddSpace(seen, spaces[:2]) == nil {
					t.Errorf("version %d would add the live space %+v", version, seen)
				}
			}
		}
	}
}
