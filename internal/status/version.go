package status

import (
	"fmt"
)

// CheckVersion returns an error if a node's binary does not support the required cluster version. A
// node that reports version 0 is treated as supporting version 1.
func CheckVersion(node string, announced, needed uint32) error {
	if supported := max(1, announced); supported < needed {
		return fmt.Errorf("%s supports cluster version %d, but version %d is required: upgrade its binary", node, supported, needed)
	}
	return nil
}
