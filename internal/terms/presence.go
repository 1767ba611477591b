package terms

// Presence tells whether a key exists, together with its counter. The zero
// value is the usual case: a key exists exactly if its counter is above 0.
type Presence uint8

const (
	// presentAtZero: the key was seeded with 0.
	presentAtZero Presence = iota + 1
	// absentAboveZero: the key is not known, and stands at the floor that a restore gave all such keys.
	absentAboveZero
)

// PresenceOf is the inverse of Exists.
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

// Record notes the presence of key i of n in a reply's list, which stays empty while all are usual.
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
