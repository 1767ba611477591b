package recovery

import (
	"fmt"
	"time"

	"github.com/seqsvr/seqsvr/storesvr/state/growth"
)

const (
	// adviceLifetime is how long an advised margin stays above the default, which grows with the data's age.
	adviceLifetime = 10 * time.Minute
	// adviceUnit makes an advised margin a round number.
	adviceUnit = 100_000
)

// adviseMargin words the least --margin that a refusal may ask for. The flag replaces the default margin of
// every key, so one that suits only the keys in question could repeat the numbers of the others.
func adviseMargin(loaded []*Copy) string {
	peak, age := uint64(0), time.Duration(0)
	for _, c := range loaded {
		peak = max(peak, c.PeakRate())
		if !c.Made.IsZero() {
			age = max(age, time.Since(c.Made))
		}
	}
	units := growth.Margin(peak, age+adviceLifetime)/adviceUnit + 1
	return fmt.Sprintf("a --margin of at least %d", units*adviceUnit)
}
