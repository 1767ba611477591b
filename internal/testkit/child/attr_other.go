//go:build !linux && !windows

package child

import (
	"os"
	"syscall"
)

// Attr gives a child its own process group. Only Linux ends a child with its parent, and only there do the
// tests run as root.
func Attr(uint32) *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

func killGroup(p *os.Process) error { return syscall.Kill(-p.Pid, syscall.SIGKILL) }
