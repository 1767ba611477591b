package cluster

import "syscall"

// ChildAttr returns process attributes that make the kernel kill the child when the thread that
// started it exits. The Go runtime keeps its threads alive, unless a goroutine exits while locked
// to one.
func ChildAttr() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
}
