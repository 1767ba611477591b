package leader

import (
	"maps"
	"testing"
)

func TestUnknownRefusalCodesShareOneOverflowCounter(t *testing.T) {
	var r Refusals
	r.add(3)
	r.add(1 << 20)
	got := map[int]uint64{}
	for i := range r {
		if v := r[i].Load(); v > 0 {
			got[i] = v
		}
	}
	if want := map[int]uint64{3: 1, RefusalKindsMax - 1: 1}; !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
