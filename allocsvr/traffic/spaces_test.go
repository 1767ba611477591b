package traffic

import (
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/ids"
	"github.com/seqsvr/seqsvr/internal/terms"
)

func TestOneUseOfASpaceIsRememberedForAWholePeriod(t *testing.T) {
	s := NewSampler(time.Now())
	s.Spaces.Note(&terms.Space{ID: terms.SpacesMax, Name: "last"})
	for period, want := range [][]string{{"last", "uid"}, {"last", "uid"}, {"uid"}} {
		s.Spaces.Note(&terms.DefaultSpaces()[0])
		if got := s.Spaces.Names(); !slices.Equal(got, want) {
			t.Errorf("period %d: %q, want %q", period, got, want)
		}
		s.Rotate(time.Now())
	}
}

func TestUseByAnIDGeneratorIsRememberedForADay(t *testing.T) {
	now := time.Now()
	s := NewSampler(now)
	key, _ := ids.SegmentKey("orders")
	s.Spaces.NoteName(&terms.Space{ID: 3, Name: "generators"}, []byte(key))
	s.Spaces.NoteName(&terms.Space{ID: 4, Name: "chat"}, []byte("kids/7"))
	for _, after := range []time.Duration{0, Period, generatorMemory, generatorMemory + Period} {
		want := []string{"generators"}
		if s.Rotate(now.Add(after)); after > generatorMemory {
			want = nil
		}
		if !slices.Equal(s.Spaces.Generators(), want) || !slices.Equal(s.Spaces.Names(), want) {
			t.Errorf("after %v: %q of %q", after, s.Spaces.Generators(), s.Spaces.Names())
		}
	}
}
