//go:build !linux

package servers

import "syscall"

// childAttr sets nothing, because only Linux ends a child with its parent, and only there do the tests run as root.
func childAttr(uint32) *syscall.SysProcAttr { return nil }
