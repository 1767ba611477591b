package sections

import "testing"

// A load begins by freeing the section's keys, which the next process may need.
func TestLostTableBeginsNoLoad(t *testing.T) {
	for _, lost := range []bool{false, true} {
		sec := &Section{t: &Table{}}
		sec.t.lost.Store(lost)
		if began := sec.beginLoading(1); began == lost {
			t.Errorf("lost: %v, a load began: %v", lost, began)
		}
	}
}
