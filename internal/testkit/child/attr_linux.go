package child

import (
	"os"
	"syscall"
)

// Attr returns attributes that give a child its own process group, and make the kernel kill it when the
// thread that started it exits. Unless uid is 0, the child runs as that user.
func Attr(uid uint32) *syscall.SysProcAttr {
	attr := &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if uid != 0 {
		attr.Credential = &syscall.Credential{Uid: uid, Gid: uid}
	}
	return attr
}

func killGroup(p *os.Process) error { return syscall.Kill(-p.Pid, syscall.SIGKILL) }
