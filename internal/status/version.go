package status

import (
	"fmt"
)

// CheckVersion reports a node whose binary is too old for a cluster version.
// Binaries that support only version 1 announce 0.
func CheckVersion(node string, announced, needed uint32) error {
	if supported := max(1, announced); supported < needed {
		return fmt.Errorf("%s supports cluster version %d, but version %d is required: upgrade its binary", node, supported, needed)
	}
	return nil
}
