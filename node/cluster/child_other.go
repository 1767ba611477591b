//go:build !linux

package cluster

import "syscall"

// ChildAttr returns the attributes for a child process. Outside Linux, children survive if their
// parent is killed.
func ChildAttr() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }
