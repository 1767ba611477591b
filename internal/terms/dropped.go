package terms

// IsDropped reports whether the space with the given ID is among the spaces, and is dropped.
func IsDropped(spaces []Space, id SpaceID) bool {
	for i := range spaces {
		if spaces[i].ID == id {
			return spaces[i].Dropped
		}
	}
	return false
}

// LiveNames returns the names of the spaces that are not dropped.
func LiveNames(spaces []Space) []string { return namesOf(spaces, false) }

// DroppedNames returns the names of the dropped spaces.
func DroppedNames(spaces []Space) []string { return namesOf(spaces, true) }

func namesOf(spaces []Space, dropped bool) (names []string) {
	for i := range spaces {
		if spaces[i].Dropped == dropped {
			names = append(names, spaces[i].Name)
		}
	}
	return names
}
