//go:build !linux

package servers

import "syscall"

// dieWithParent does nothing, because only Linux supports it.
func dieWithParent(*syscall.SysProcAttr) {}
