package counters

import (
	"encoding/hex"
	"fmt"
	"strings"
)

// ParseFingerprint returns the hash and the space of a Row.Fingerprint.
func ParseFingerprint(text string) (hash [16]byte, space string, err error) {
	digits, space, found := strings.Cut(text, "@")
	b, err := hex.DecodeString(digits)
	if err != nil || !found || len(b) != len(hash) || [16]byte(b) == hash {
		return hash, "", fmt.Errorf("%.100q is not a fingerprint that seqctl export has written", text)
	}
	return [16]byte(b), space, nil
}
