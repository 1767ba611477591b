package status

import (
	"fmt"
)

// CheckVersion returns an error if a node's binary is too old for the needed cluster version. An
// announced version of 0 means version 1.
func CheckVersion(node string, announced, needed uint32) error {
	if supported := max(1, announced); supported < needed {
		return fmt.Errorf("%s supports cluster version %d, but version %d is required: upgrade its binary", node, supported, needed)
	}
	return nil
}
