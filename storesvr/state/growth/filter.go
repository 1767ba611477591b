package growth

// keyFilter is a Bloom filter of 4 MB. A key sets one bit in each word of one cache line. It has about one false
// positive in 500 when it holds 2.4 million keys.
type keyFilter [1 << 16][8]uint64

// add reports whether the key may have been added before.
func (f *keyFilter) add(hash uint64) (again bool) {
	// This is the finalizer of SplitMix64. The hashes of consecutive uids are too regular without it.
	hash = (hash ^ hash>>30) * 0xbf58476d1ce4e5b9
	hash = (hash ^ hash>>27) * 0x94d049bb133111eb
	hash ^= hash >> 31
	line := &f[hash>>48]
	var missing uint64
	for i := range line {
		bit := uint64(1) << (hash >> (6 * i) & 63)
		missing |= bit &^ line[i]
		line[i] |= bit
	}
	return missing == 0
}
