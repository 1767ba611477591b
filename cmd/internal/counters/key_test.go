package counters

import (
	"regexp"
	"testing"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func TestNoSuspectKeyCountsAsPlain(t *testing.T) {
	for _, suspect := range []*regexp.Regexp{reformatted, artifact} {
		property.Check(t, func(t *rapid.T) {
			if key := rapid.StringMatching(suspect.String()).Draw(t, "key"); isPlain(key) {
				t.Fatalf("%q would be imported without a check", key)
			}
		})
	}
}
