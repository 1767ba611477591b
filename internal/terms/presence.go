package terms

// Presence, combined with a key's counter, indicates whether the key exists. The zero value is the
// usual case, in which a key exists if and only if its counter is above 0.
type Presence uint8

const (
	// presentAtZero marks a key that was seeded with 0.
	presentAtZero Presence = iota + 1
	// absentAboveZero marks a key that does not exist although its counter is above 0, because a
	// restore raised the starting value of all unknown keys.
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

// Record stores the presence of key i in a reply's list for n keys. The list stays nil as long as
// every presence is zero.
func (p Presence) Record(list *[]uint32, i, n int) {
	if p == 0 {
		return
	}
	if *list == nil {
		*list = make([]uint32, n)
	}
	(*list)[i] = uint32(p)
}

// PresenceAt reads what Record wrote.
func PresenceAt(list []uint32, i int) Presence {
	if i >= len(list) {
		return 0
	}
	return Presence(list[i])
}
