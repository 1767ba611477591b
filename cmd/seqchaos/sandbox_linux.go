package main

import (
	"os"
	"syscall"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

// sandboxAttr returns the attributes that start a process in private network and mount namespaces. For
// users other than root, a user namespace supplies the required privileges.
func sandboxAttr() (*syscall.SysProcAttr, error) {
	attr := child.Attr(0)
	attr.Unshareflags = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS
	if uid := os.Geteuid(); uid != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return attr, nil
}
