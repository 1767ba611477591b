package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// inNamespace is set in the environment of a benchmark that has a network namespace of its own.
const inNamespace = "BENCH_COMPARE_IN_NAMESPACE"

// inOwnNetwork returns a command that runs this program again, in a new network namespace.
func inOwnNetwork(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Env = append(os.Environ(), inNamespace+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGTERM}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	return cmd
}

// delayLoopback sends all packets for the loopback address through this process, which delays each by
// half a round trip. That needs no netem, which many kernels lack. The process must have a network
// namespace of its own.
func delayLoopback(roundTrip time.Duration) error {
	const device = "delay0"
	tun, err := openTun(device)
	if err != nil {
		return fmt.Errorf("create a TUN device: %w", err)
	}
	for name, value := range map[string]string{"route_localnet": "1", "accept_local": "1", "rp_filter": "0"} {
		for _, scope := range []string{"all", device} {
			if err := os.WriteFile("/proc/sys/net/ipv4/conf/"+scope+"/"+name, []byte(value), 0); err != nil {
				return err
			}
		}
	}
	// Packets that programs send meet the first rule. Those that return from the device meet the second.
	ip := exec.Command("ip", "-batch", "-")
	ip.Stdin = strings.NewReader(`link set lo up
link set ` + device + ` mtu 9000 txqueuelen 10000 up
route add ` + loopback + ` dev ` + device + ` src ` + loopback + ` table 100
rule add priority 10 iif lo lookup 100
rule add priority 20 lookup local
rule delete priority 0
`)
	if out, err := ip.CombinedOutput(); err != nil {
		return fmt.Errorf("ip: %w: %s", err, out)
	}
	line, err := newDelayLine(roundTrip / 2)
	if err != nil {
		return err
	}
	go func() {
		for buffer := make([]byte, 1<<16); ; {
			n, err := tun.Read(buffer)
			if err != nil {
				return
			}
			packet := bytes.Clone(buffer[:n])
			line.add(func() { _, _ = tun.Write(packet) }) // TCP repeats a lost packet.
		}
	}()
	return nil
}

func openTun(name string) (*os.File, error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, request); err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}
