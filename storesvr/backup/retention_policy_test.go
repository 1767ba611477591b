package backup

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv/property"
)

func TestTriggeredBackupsNeverDisplaceScheduledOnes(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		p := Retention{Prefix: "s1-n1-", Every: time.Hour, Keep: rapid.IntRange(1, 6).Draw(t, "keep")}
		now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
		kept, scheduled := []string{"s1-n1-2-20200101T000000Z.seqbackup"}, []time.Time{}
		pauses := rapid.SampledFrom([]time.Duration{2 * time.Second, 25 * time.Minute, p.Every})
		for i, pause := range rapid.SliceOfN(pauses, 1, 80).Draw(t, "pauses") {
			now = now.Add(pause)
			if i == 0 || pause == p.Every {
				scheduled = append(scheduled, now)
			}
			kept = append(kept, p.Name(now))
			expired := p.Expired(kept, p.Name(now))
			kept = slices.DeleteFunc(kept, func(name string) bool { return slices.Contains(expired, name) })

			if _, own := p.Time(kept[0]); own || !slices.Contains(kept, p.Name(now)) || len(kept) > 1+2*p.Keep {
				t.Fatalf("at %v: %q", now, kept)
			}
			for _, made := range scheduled {
				if now.Sub(made) < time.Duration(p.Keep)*p.Every-time.Minute && !slices.Contains(kept, p.Name(made)) {
					t.Fatalf("at %v, the scheduled backup of %v is gone: %q", now, made, kept)
				}
			}
		}
	})
}
