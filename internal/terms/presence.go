package terms

// Presence, combined with a key's counter, indicates whether the key exists. The zero value is the
// usual case, in which a key exists if and only if its counter is above 0.
type Presence uint8

const (
	// presentAtZero marks a key that exists because a client explicitly set it to 0.
	presentAtZero Presence = iota + 1
	// absentAboveZero marks a key that was never used but has a counter above 0. This happens
	// because a restore from backup advances all counters, including unused ones.
	absentAboveZero
)

// PresenceOf returns the Presence that records whether a key with the given counter exists.
func PresenceOf(exists bool, counter Seq) Presence {
	switch {
	case exists == (counter > 0):
		return 0
	case exists:
		return presentAtZero
	}
	return absentAboveZero
}

// Exists reports whether the key with this counter exists.
func (p Presence) Exists(counter Seq) bool { return p == presentAtZero || p == 0 && counter > 0 }

// Record stores p at index i of the list, which has one entry for each of a reply's n keys. The
// list is allocated only when the first nonzero value is stored.
func (p Presence) Record(list *[]uint32, i, n int) {
	if p == 0 {
		return
	}
	if *list == nil {
		*list = make([]uint32, n)
	}
	(*list)[i] = uint32(p)
}

// PresenceAt returns the Presence at index i of a reply's list, or zero if the list is too short.
func PresenceAt(list []uint32, i int) Presence {
	if i >= len(list) {
		return 0
	}
	return Presence(list[i])
}
