package sandbox

import (
	"os"
	"syscall"

	"github.com/seqsvr/seqsvr/node/cluster"
)

// Attr starts a process in private network and mount namespaces. Users other than root
// get the privileges for that from a user namespace.
func Attr() (*syscall.SysProcAttr, error) {
	attr := cluster.ChildAttr()
	attr.Unshareflags = syscall.CLONE_NEWNET | syscall.CLONE_NEWNS
	if uid := os.Geteuid(); uid != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: uid, Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getegid(), Size: 1}}
	}
	return attr, nil
}
