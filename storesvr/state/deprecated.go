package state

import "github.com/seqsvr/seqsvr/sets"

// Deprecated: Use sets.SpacesMax.
const SpacesMax = sets.SpacesMax
