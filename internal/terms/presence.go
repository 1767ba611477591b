package terms

// Presence says whether a key exists. The zero value is the usual case, in which a key exists
// exactly when its counter is above 0. The other values mark the exceptions.
type Presence uint8

const (
	// presentAtZero means that a client set the key's counter to 0, so the key exists.
	presentAtZero Presence = iota + 1
	// absentAboveZero means that the key does not exist although its counter is above 0. Restoring
	// a backup advances the counters of all keys, even unused ones.
	absentAboveZero
)

// PresenceOf returns the Presence value for a key with the given existence and counter.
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

// Record sets element i of the list to p. It allocates the list, with n elements, only when the
// first nonzero value is recorded.
func (p Presence) Record(list *[]uint32, i, n int) {
	if p == 0 {
		return
	}
	if *list == nil {
		*list = make([]uint32, n)
	}
	(*list)[i] = uint32(p)
}

// PresenceAt returns element i of the list, or zero if the list is too short.
func PresenceAt(list []uint32, i int) Presence {
	if i >= len(list) {
		return 0
	}
	return Presence(list[i])
}
