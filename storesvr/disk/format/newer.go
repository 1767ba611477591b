package format

import (
	"fmt"

	"github.com/seqsvr/seqsvr/internal/pack"
)

// This file reports data that a later release wrote. Such data is intact, so it must not be called
// corrupt: the remedy for that is to discard it.

// NewerError returns an error that names the remedy if decoding failed because the data is of a newer
// version, and otherwise nil. The caller must have verified the data's checksum.
func NewerError(what string, decoding error) error {
	if !pack.IsNewer(decoding) {
		return nil
	}
	return fmt.Errorf("%s was written by a newer release (%w): the data is intact, so keep it and run that release or a later one", what, decoding)
}
