// Package relay tunnels a connection to one node through another node. It serves clients that can
// reach the cluster only through a load balancer or a port mapping.
//
// Routing, retries, TLS and logins work as on a direct connection. The client sends Preface and a
// Request, and the node replies. The client's data then passes unchanged. The node's data is split
// into chunks, so that the node can insert keepalive and shutdown signals.
package relay

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"time"
)

const (
	// Preface opens a relay connection on a client port.
	Preface = "SEQRELAY"
	// ClientMark is sent first on a relayed connection to an internal port without TLS. It tells
	// the receiver that the peer is a client, not a node.
	ClientMark = "SEQGUEST"
	// AdminPort is the Request.Target value that selects the relaying node's own admin port.
	AdminPort = "admin"
)

// Each chunk of tunnel data has a two-byte header: the chunk's length, or a control signal.
const (
	headerBytes    = 2
	maxChunk       = 16 << 10
	maxMessage     = 2 << 10
	signalAlive    = 0
	signalStopping = 0xffff
)

const (
	aliveInterval = time.Second
	// maxSilence is how long a tunnel may be silent before the client gives up on it. A load
	// balancer may keep the connection open after the relaying node has died.
	maxSilence = 3 * aliveInterval
	// drainTime is how long a stopping relay node waits for the calls in flight.
	drainTime = 500 * time.Millisecond
)

// Request asks for a tunnel to Target. If Target is empty, the node replies but opens no tunnel.
type Request struct {
	Target string `json:"target,omitempty"`
	Token  string `json:"token,omitempty"`
}

type reply struct {
	// Error is the reason why the tunnel was not opened.
	Error string `json:"error,omitempty"`
	// Client is the client's address as the node sees it.
	Client string `json:"client"`
}

func writeMessage(w io.Writer, prefix string, message any) error {
	body, err := json.Marshal(message)
	if err != nil {
		return err
	}
	if len(body) > maxMessage {
		return errTooLong(len(body))
	}
	_, err = w.Write(append(binary.BigEndian.AppendUint16([]byte(prefix), uint16(len(body))), body...))
	return err
}

func readMessage(r io.Reader, message any) error {
	var n uint16
	if err := binary.Read(r, binary.BigEndian, &n); err != nil {
		return err
	}
	if n > maxMessage {
		return errTooLong(int(n))
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return json.Unmarshal(body, message)
}

func errTooLong(n int) error {
	return fmt.Errorf("a relay message of %d bytes exceeds the limit of %d", n, maxMessage)
}
