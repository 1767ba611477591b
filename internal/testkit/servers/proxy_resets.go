package servers

import (
	"errors"
	"io"
	"net"
	"syscall"
	"time"
)

// PortForward connects client to target as kubectl port-forward does, and reports whether the target has reset the
// connection. kubectl would then exit. Each piece from the client is delayed, so that a target that closes too early
// has done so before the client's last bytes arrive.
func PortForward(client net.Conn, target string, delay time.Duration) (reset bool) {
	defer client.Close()
	dialed, err := net.Dial("tcp", target)
	if err != nil {
		return false
	}
	defer dialed.Close()
	server := dialed.(*net.TCPConn)
	readErr := make(chan error, 1)
	go func() {
		_, err := io.Copy(lossyWriter{client}, struct{ io.Reader }{server})
		if half, ok := client.(*net.TCPConn); ok {
			_ = half.CloseWrite()
		}
		readErr <- err
	}()
	_, writeErr := io.Copy(delayedWriter{server, delay}, endingReader{client})
	<-time.After(delay)
	// A reset closes the socket, so that it can no longer be shut down.
	closeErr := server.CloseWrite()
	err = errors.Join(writeErr, closeErr, <-readErr)
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ENOTCONN)
}

// lossyWriter and endingReader hide the failures of the client's side.
type (
	lossyWriter  struct{ w io.Writer }
	endingReader struct{ r io.Reader }
)

func (w lossyWriter) Write(b []byte) (int, error) {
	_, _ = w.w.Write(b)
	return len(b), nil
}

func (r endingReader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	if err != nil {
		err = io.EOF
	}
	return n, err
}

type delayedWriter struct {
	w     io.Writer
	delay time.Duration
}

func (w delayedWriter) Write(b []byte) (int, error) {
	<-time.After(w.delay)
	return w.w.Write(b)
}
