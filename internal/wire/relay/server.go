package relay

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"
)

// Accept reads and answers a client's tunnel request. It calls open to authorize the request and
// connect to the target. It returns that connection, or nil if the request failed or had no target.
func Accept(client net.Conn, open func(Request) (net.Conn, error)) (target net.Conn) {
	var q Request
	err := readMessage(client, &q)
	if err == nil && q.Target != "" {
		target, err = open(q)
	}
	r := reply{Client: client.RemoteAddr().String()}
	if err != nil {
		r.Error, target = err.Error(), nil
	}
	_ = writeMessage(client, "", r) // a broken connection is detected later, when data is copied
	return target
}

// Splice copies data between two connections until either ends, and then closes both. When the
// stopping channel is closed, it tells the client to reconnect and briefly lets its calls finish.
func Splice(client, target net.Conn, stopping <-chan struct{}) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer client.Close()
	defer target.Close()
	clientDone, targetDone := make(chan struct{}), make(chan struct{})
	wg.Go(func() {
		defer close(clientDone)
		_, _ = io.Copy(target, client)
		// Closing with unread data would reset the connection, and lose the target's last replies.
		_, _ = io.Copy(io.Discard, client)
	})
	wg.Go(func() {
		defer close(targetDone)
		copyChunks(client, target)
	})
	wg.Go(func() { sendSignals(client, stopping, targetDone) })
	select {
	case <-clientDone:
	case <-targetDone:
	case <-stopping:
	}
	select {
	case <-clientDone:
	case <-time.After(drainTime):
	}
}

// copyChunks writes each chunk with a single Write, so that a concurrent keepalive or shutdown
// message cannot land inside a chunk.
func copyChunks(client, target net.Conn) {
	buf := make([]byte, headerBytes+maxChunk)
	for {
		n, readErr := target.Read(buf[headerBytes:])
		binary.BigEndian.PutUint16(buf, uint16(n))
		if _, err := client.Write(buf[:headerBytes+n]); err != nil || readErr != nil {
			break
		}
	}
	if half, ok := client.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

func sendSignals(client net.Conn, stopping, done <-chan struct{}) {
	tick := time.NewTicker(aliveInterval)
	defer tick.Stop()
	for {
		signal := uint16(signalAlive)
		select {
		case <-done:
			return
		case <-stopping:
			signal, stopping = signalStopping, nil
		case <-tick.C:
		}
		if _, err := client.Write(binary.BigEndian.AppendUint16(nil, signal)); err != nil {
			return
		}
	}
}
