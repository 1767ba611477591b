package top

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/sets"
)

func TestOneUseOfASpaceIsRememberedForAWholePeriod(t *testing.T) {
	s := NewSampler(time.Now())
	s.Spaces.Note(&terms.Space{ID: sets.SpacesMax, Name: "last"})
	for period, want := range [][]string{{"last", "uid"}, {"last", "uid"}, {"uid"}} {
		s.Spaces.Note(&terms.DefaultSpaces()[0])
		if got := s.Spaces.Names(); !slices.Equal(got, want) {
			t.Errorf("period %d: %q, want %q", period, got, want)
		}
		s.Rotate(time.Now())
	}
}
