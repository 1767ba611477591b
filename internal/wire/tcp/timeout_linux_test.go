package tcp

import (
	"net"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestAcceptedConnectionsHaveAUserTimeout(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer ln.Close()
	dialed, err := net.Dial("tcp", ln.Addr().String())
	testenv.Must(t, err)
	defer dialed.Close()
	accepted, err := TimeoutListener{ln}.Accept()
	testenv.Must(t, err)
	defer accepted.Close()
	raw, err := accepted.(syscall.Conn).SyscallConn()
	testenv.Must(t, err)
	var ms int
	testenv.Must(t, raw.Control(func(fd uintptr) {
		ms, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout)
	}))
	if err != nil {
		t.Skipf("this kernel lacks the option: %v", err)
	}
	if int64(ms) != ClientDeadAfter.Milliseconds() {
		t.Errorf("the timeout is %d ms", ms)
	}
}
