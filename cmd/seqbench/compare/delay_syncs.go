package main

import (
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// delaySyncs returns a function that starts a command whose every fsync and fdatasync first waits for
// the given time. Commands are started from one thread with a seccomp filter, which they inherit, and
// which passes those calls to this process.
func delaySyncs(delay time.Duration) (start func(*exec.Cmd) error, err error) {
	line, err := newDelayLine(delay)
	if err != nil {
		return nil, err
	}
	commands, results := make(chan *exec.Cmd), make(chan error)
	var listener int
	go func() {
		runtime.LockOSThread() // for good, because the filter cannot be removed
		var err error
		listener, err = filterSyncs()
		results <- err
		for cmd := range commands {
			results <- cmd.Start()
		}
	}()
	if err := <-results; err != nil {
		return nil, fmt.Errorf("intercept syncs, which needs Linux 5.19: %w", err)
	}
	calls, err := os.NewFile(uintptr(listener), "seccomp").SyscallConn()
	if err != nil {
		return nil, err
	}
	go func() { _ = calls.Read(func(fd uintptr) bool { return delayWaitingCalls(fd, line) }) }()
	return func(cmd *exec.Cmd) error {
		commands <- cmd
		return <-results
	}, nil
}

// filterSyncs installs the filter in the calling thread, and returns the descriptor that reports calls.
func filterSyncs() (listener int, err error) {
	const jumpIfEqual, ret = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, unix.BPF_RET | unix.BPF_K
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: jumpIfEqual, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: jumpIfEqual, K: unix.SYS_FSYNC, Jf: 1},
		{Code: ret, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: ret, K: unix.SECCOMP_RET_ALLOW},
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return 0, err
	}
	// Without the second flag, each signal would make the call begin its wait again.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, errno
	}
	return int(fd), unix.SetNonblock(int(fd), true)
}

// These are the kernel's struct seccomp_notif and struct seccomp_notif_resp.
type (
	interceptedCall struct {
		id uint64
		_  [72]byte
	}
	verdict struct {
		id    uint64
		_     [12]byte
		flags uint32
	}
)

// delayWaitingCalls lets each waiting call continue after the line's delay. It returns false, to be
// called again when there are more.
func delayWaitingCalls(listener uintptr, line *delayLine) bool {
	for {
		ready := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(ready, 0); err != nil {
			continue // interrupted by a signal
		}
		if ready[0].Revents&unix.POLLIN == 0 {
			return false
		}
		// Both requests fail only if the caller was interrupted or killed.
		var call interceptedCall
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
			continue
		}
		line.add(func() {
			proceed := verdict{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&proceed)))
		})
	}
}
