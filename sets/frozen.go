package sets

import "sort"

// The histogram's buckets cover pauses from 64 µs to 50 s.
const frozenBuckets = 40

// Frozen is a histogram of how long a migration paused allocation on each chunk of keys.
type Frozen struct {
	MaxUS uint32
	// Counts has two buckets per doubling of the duration, starting at 64 µs. The last bucket also
	// counts all longer durations.
	Counts [frozenBuckets]uint32
}

func (f *Frozen) observe(us uint32) {
	f.MaxUS = max(f.MaxUS, us)
	f.Counts[frozenBucket(us)]++
}

// MaxMS returns the longest allocation pause in milliseconds.
func (f *Frozen) MaxMS() float64 { return float64(f.MaxUS) / 1000 }

// P99MS estimates the 99th percentile of the allocation pauses in milliseconds. The estimate is at
// least the true value and at most 1.5 times the true value.
func (f *Frozen) P99MS() float64 {
	total := uint64(0)
	for _, n := range f.Counts {
		total += uint64(n)
	}
	seen := uint64(0)
	for i, n := range f.Counts {
		if seen += uint64(n); total > 0 && seen*100 >= total*99 {
			return min(float64(frozenBucketEnd(i))/1000, f.MaxMS())
		}
	}
	return 0
}

// frozenBucketEnd returns the exclusive upper limit of bucket i in microseconds: 64, 96, 128, 192
// and so on.
func frozenBucketEnd(i int) uint64 { return uint64(2+i%2) << (5 + i/2) }

func frozenBucket(us uint32) int {
	return sort.Search(frozenBuckets-1, func(i int) bool { return uint64(us) < frozenBucketEnd(i) })
}
