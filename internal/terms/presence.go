package terms

// Presence says whether a key exists. The zero value is the usual case, in which a key exists
// exactly when its counter is above 0. The other values mark the exceptions.
type Presence uint8

const (
	// presentAtZero marks a key that exists because a client explicitly set it to 0.
	presentAtZero Presence = iota + 1
	// absentAboveZero marks a key that was never used but has a counter above 0. This happens
	// because a restore from backup advances all counters, including unused ones.
	absentAboveZero
)

// PresenceOf encodes whether a key exists, given the value of its counter.
func PresenceOf(exists bool, counter Seq) Presence {
	switch {
	case exists == (counter > 0):
		return 0
	case exists:
		return presentAtZero
	}
	return absentAboveZero
}

// Exists reports whether a key exists, given the value of its counter.
func (p Presence) Exists(counter Seq) bool { return p == presentAtZero || p == 0 && counter > 0 }

// Record stores p as the Presence of key i in a reply with n keys. The list stays nil as long as
// all values are zero.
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
