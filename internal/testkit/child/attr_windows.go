package child

import (
	"os"
	"syscall"
)

// Attr sets nothing. The message log's tests import this package, and must compile wherever the SDK does.
func Attr(uint32) *syscall.SysProcAttr { return nil }

var killGroup = (*os.Process).Kill
