package moves

import (
	"errors"
	"fmt"
	"testing"

	"github.com/seqsvr/seqsvr/storesvr/state"
)

func TestMigrationIsAbortedOnlyByPermanentErrors(t *testing.T) {
	refused := func(r state.Refusal) error { return &refusedError{set: "s2", command: "Import", refusal: r} }
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{refused(state.RefusedThawed), true},
		{refused(state.RefusedOldPart), true},
		{refused(state.RefusedSealed), false},
		{errDiffers, true},
		{errors.New("set \"s2\" refused Import: thawed"), false},
	} {
		for _, err := range []error{tt.err, fmt.Errorf("part 3: %w", tt.err)} {
			if got := isPermanent(err); got != tt.want {
				t.Errorf("%v: %v, want %v", err, got, tt.want)
			}
		}
	}
}
