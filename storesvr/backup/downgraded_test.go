package backup

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

// The files in testdata/downgraded are what release 0.12.0 wrote for a seqctl of each cluster version,
// before and after the space "trial" was dropped. The files of version 10 are not downgraded. No
// release writes the others any more, so they cannot be made again.
func TestDowngradedBackupsOpenComplete(t *testing.T) {
	for _, kind := range []string{"live", "dropped"} {
		open := func(version int) (file []byte, meta *state.Meta) {
			file, err := os.ReadFile(fmt.Sprintf("testdata/downgraded/%s-%d.seqbackup", kind, version))
			testenv.Must(t, err)
			sum, numbers := readNumbers(t, file)
			if !slices.Equal(numbers, takenOverNumbers) {
				t.Errorf("%s, version %d: the numbers are %v, want %v", kind, version, numbers, takenOverNumbers)
			}
			head, _, err := ReadHead(bytes.NewReader(file))
			testenv.Must(t, err)
			if !reflect.DeepEqual(head.Meta, sum.Meta) {
				t.Errorf("%s, version %d: ReadHead and Read disagree", kind, version)
			}
			testenv.Must(t, state.Check(&state.State{Meta: *sum.Meta}))
			return file, sum.Meta
		}
		settings := func(m *state.Meta) []any {
			return []any{m.Version, fmt.Sprint(m.Recovery), m.Spaces(), m.Directory.Spaces, m.Published.Map, m.Users, m.Ranges}
		}
		_, want := open(10)
		if dropped := terms.DroppedNames(want.Spaces()); (dropped != nil) != (kind == "dropped") {
			t.Fatalf("%s: the dropped spaces are %v", kind, dropped)
		}
		for version := 1; version < 10; version++ {
			file, got := open(version)
			if !bytes.Contains(file, []byte(`"newer":`)) {
				t.Errorf("%s, version %d: the file is not downgraded", kind, version)
			}
			if !reflect.DeepEqual(settings(got), settings(want)) {
				t.Errorf("%s, version %d: got %+v, want %+v", kind, version, settings(got), settings(want))
			}
		}
	}
}
