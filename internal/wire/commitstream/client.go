package commitstream

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// replyBytesMax limits a reply's size. It is far above the reply to the largest batch.
const replyBytesMax = 4 << 20

type doneFunc = func(*seqpb.ExecuteReply, error)

// client is a Stream over one connection. It never reconnects. Once the connection has failed,
// every batch fails and the caller must open another stream.
type client struct {
	ctx    context.Context
	cancel context.CancelFunc
	// The connected channel is closed once the dial has set either conn or err.
	connected chan struct{}
	conn      net.Conn
	out       []byte

	mu      sync.Mutex
	err     error
	last    uint64
	pending map[uint64]doneFunc
}

// Open starts to connect and returns at once.
func Open(dial func() (net.Conn, error)) Stream {
	c := &client{connected: make(chan struct{}), pending: map[uint64]doneFunc{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	go c.run(dial)
	return c
}

func (c *client) run(dial func() (net.Conn, error)) {
	defer c.cancel()
	conn, err := dial()
	if err == nil {
		context.AfterFunc(c.ctx, func() { _ = conn.Close() })
		err = greet(conn)
	}
	if err != nil {
		c.fail(err)
		close(c.connected)
		return
	}
	c.conn = conn
	close(c.connected)
	c.fail(c.read())
}

func greet(conn net.Conn) error {
	var echo [len(Preface)]byte
	_, err := io.WriteString(conn, Preface)
	if err == nil {
		_, err = io.ReadFull(conn, echo[:])
	}
	if err == nil && string(echo[:]) != Preface {
		err = fmt.Errorf("unexpected handshake %q", echo)
	}
	return err
}

func (c *client) read() error {
	in := frames.Reader{Src: c.conn, Max: replyBytesMax}
	for {
		h, body, err := in.Next()
		if err != nil {
			return err
		}
		c.mu.Lock()
		done := c.pending[h.Number]
		delete(c.pending, h.Number)
		c.mu.Unlock()
		switch {
		case done == nil:
			return fmt.Errorf("a reply to batch %d, which is not in flight", h.Number)
		case h.Kind != frames.Reply:
			done(nil, errors.New(string(body)))
		default:
			rep := new(seqpb.ExecuteReply)
			done(rep, rep.Unmarshal(body))
		}
	}
}

func (c *client) fail(cause error) {
	err := fmt.Errorf("commit stream: %w", cause)
	c.mu.Lock()
	pending := c.pending
	c.err, c.pending = err, nil
	c.mu.Unlock()
	for _, done := range pending {
		done(nil, err)
	}
}

// StartExecute blocks only until the request is written, or until Close.
func (c *client) StartExecute(q *seqpb.ExecuteRequest, done doneFunc) {
	select {
	case <-c.connected:
	case <-c.ctx.Done():
	}
	c.mu.Lock()
	err := c.err
	if err == nil {
		err = c.ctx.Err()
	}
	if err == nil {
		c.last++
		c.pending[c.last] = done
	}
	number := c.last
	c.mu.Unlock()
	if err != nil {
		done(nil, err)
		return
	}
	if c.out, err = appendMessage(c.out[:0], frames.Alloc, number, q); err == nil {
		_, err = c.conn.Write(c.out)
	}
	if err != nil {
		c.cancel() // The reading goroutine then fails all pending batches.
	}
}

func (c *client) Close() error {
	c.cancel()
	return nil
}
