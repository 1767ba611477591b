package arena

import "testing"

func TestHashBucketSearchReturnsFirstEntryWithMatchingTag(t *testing.T) {
	const word = 0x3009_F000_A001_3FFF
	for tag, want := range map[uint64]int{0x3: 0xFFE, 0xA: 0, 0xF: -1, 0x0: -1, 0xB: -1} {
		if got := firstTagged(word, tag<<60); got != want {
			t.Errorf("tag %x: entry %d, want %d", tag, got, want)
		}
	}
}
