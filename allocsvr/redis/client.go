package redis

import (
	"fmt"
	"net"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/wire/connlimit"
)

// client is the per-connection state that command handlers use. Only one goroutine uses it at a
// time.
type client struct {
	s     *Server
	id    int64
	guest *connlimit.Guest
	// authed is set if the client has authenticated or the server has no password.
	authed bool
	// who is the logged-in user, whose permissions may change while the connection is open.
	who      *access.Login
	resp     int // RESP protocol version, 2 or 3
	space    int // the database number
	db       rediskey.Database
	dbSource *terms.Space // identifies the list of spaces that db points into
	// dbMapping identifies the cluster's mapping by which db was chosen.
	dbMapping *string
	// namesRefused is why the database serves only uids, or nil.
	namesRefused error
	name         string
	tx           transaction
	parser       parser
	t            *workspace // set while commands are running
	chargedBytes int        // this client's share of Server.bufferedBytes

	subscriptions []subscription
	// subscribed is set while the connection is in Server.subscribers.
	subscribed bool
}

// authorized reports whether the client is authenticated and has at least read permission.
func (c *client) authorized() bool { return c.authed && c.who.May(readRule) == nil }

var readRule = access.RuleOf(access.Redis, "GET")

const (
	// unauthenticatedArgsMax limits the argument count of an incomplete command from an
	// unauthenticated client. Redis has the same limit.
	unauthenticatedArgsMax = 10
	// bufferedBytesMax limits the total memory that all clients hold in partial commands,
	// transactions and unread replies.
	bufferedBytesMax = 32 << 20
	// bufferedBytesFree is the buffer size up to which a client is exempt from the shared memory
	// limit.
	bufferedBytesFree = 8 << 10
)

// chargeBuffers records how much buffer memory this client uses. It returns false if the client's
// usage grew and all clients together exceed bufferedBytesMax.
func (c *client) chargeBuffers(buffers int) bool {
	n := buffers + cap(c.parser.spans)*spanBytes + cap(c.tx.text)
	if n <= bufferedBytesFree {
		n = 0
	}
	more := n - c.chargedBytes
	c.chargedBytes = n
	return more == 0 || c.s.bufferedBytes.Add(int64(more)) <= bufferedBytesMax || more < 0
}

func (s *Server) newClient(nc net.Conn) client {
	return client{
		s: s, id: s.ids.Add(1), authed: s.cfg.Password == "", resp: 2,
		who: s.cfg.Guard.Login(access.Caller{Addr: nc.RemoteAddr().String()}, ""),
	}
}

// release frees the client's parser and transaction memory after its last reply was sent.
func (c *client) release() {
	c.parser, c.tx = parser{}, transaction{}
	c.s.bufferedBytes.Add(-int64(c.chargedBytes))
	c.chargedBytes = 0
}

var errBuffersFull = protocolErrorf("client buffers are full of partial commands or unread replies: try again")

// commandStatus tells the connection's handler what to do after a command.
type commandStatus uint8

const (
	// The next command may run.
	done commandStatus = iota
	// A command has to block. The connection's handler must call client.await, which finishes the
	// command and writes its reply.
	waiting
	// The command did not run because earlier commands are waiting. It must be retried after them.
	redo
	// The connection must close after its replies are sent.
	quit
	// The buffered replies must be sent before more commands run.
	full
	// The transaction's queued commands must run next.
	executing
)

// unsentMax is the number of reply bytes that are buffered before they are sent. The last command's
// reply may exceed it.
const unsentMax = 64 << 10

// process runs the commands in the input and returns the number of bytes consumed. If it returns
// the done status, any remaining bytes are an incomplete command.
func (c *client) process(in []byte) (used int, v commandStatus) {
	defer func() {
		if v != waiting {
			c.t.endRequests()
		}
	}()
	for {
		if c.tx.running {
			n, v := c.commands(c.tx.text[c.tx.at:])
			if c.tx.at += n; v != done {
				return used, v
			}
			c.tx = transaction{}
		}
		n, v := c.commands(in[used:])
		if used += n; v != executing {
			return used, v
		}
	}
}

func (c *client) commands(in []byte) (used int, v commandStatus) {
	t := c.t
	for used < len(in) {
		args, n, err := c.parser.next(in[used:], t.args)
		t.args = args
		if n == 0 && err == nil && c.parser.multi && c.parser.left+len(c.parser.spans) > unauthenticatedArgsMax && !c.authorized() {
			err = protocolErrorf("unauthenticated multibulk length")
		}
		switch {
		case err != nil && !c.flushBatch():
			return used, waiting // the malformed command is parsed again after the earlier ones finish
		case err != nil:
			t.w.error("ERR " + err.Error())
			return len(in), quit
		case n == 0:
			return used, c.flushStatus()
		case len(args) == 0:
			used += n
			continue
		}
		if c.id < c.s.disconnectBelow.Load() && !c.tx.running {
			if !c.flushBatch() {
				return used, waiting
			}
			return len(in), quit
		}
		if c.tx.open {
			v = c.queue(args, in[used:used+n])
		} else {
			v = c.do(args)
		}
		if v == redo {
			return used, waiting
		}
		used += n
		if v != done {
			return used, v
		}
		if len(t.w.b) > unsentMax && !c.tx.running {
			if v = c.flushStatus(); v == done {
				v = full
			}
			return used, v
		}
	}
	return used, c.flushStatus()
}

func (c *client) flushStatus() commandStatus {
	if !c.flushBatch() {
		return waiting
	}
	return done
}

// A transaction holds the commands that a connection has sent since MULTI, as raw bytes. EXEC runs
// them as if they had just arrived.
//
// EXEC runs nothing if a queued command was rejected or if WATCH preceded MULTI. A client that
// pipelines the whole transaction would otherwise see the error too late to cancel it.
type transaction struct {
	open, aborted, running bool

	commands int
	text     []byte
	at       int // offset of the next command to execute
}

// transactionMax limits the size of a transaction's queued commands in bytes.
const transactionMax = maxCommand

// queue adds a command to the open transaction, or rejects it.
func (c *client) queue(args [][]byte, raw []byte) commandStatus {
	tx := &c.tx
	cmd, r := c.find(args)
	switch {
	case r.reason != "":
	case cmd.kind&notQueued != 0:
		return c.do(args)
	case cmd.kind&notInTransaction != 0:
		r.reason = fmt.Sprintf("ERR %s is not allowed in a transaction", printable(args[0]))
	case len(tx.text)+len(raw) > transactionMax:
		r.reason = fmt.Sprintf("ERR transaction of more than %d bytes: send fewer commands at once", transactionMax)
	}
	if r.reason != "" {
		tx.abort()
		return c.reject(r)
	}
	if !tx.aborted {
		tx.commands++
		tx.text = append(tx.text, raw...)
	}
	c.t.w.simple("QUEUED")
	return done
}

func (tx *transaction) abort() { *tx = transaction{open: tx.open, aborted: true} }

func multi(c *client, _ [][]byte) {
	if c.tx.open {
		c.t.w.error("ERR MULTI calls can not be nested")
		return
	}
	c.tx.open = true
	c.t.w.simple("OK")
}

func discard(c *client, _ [][]byte) {
	if !c.tx.open {
		c.t.w.error("ERR DISCARD without MULTI")
		return
	}
	c.tx = transaction{}
	c.t.w.simple("OK")
}

// execute handles EXEC. It writes the reply header, and client.process then runs the queued
// commands.
func execute(c *client, _ [][]byte) commandStatus {
	switch tx := &c.tx; {
	case !tx.open:
		c.t.w.error("ERR EXEC without MULTI")
	case tx.aborted:
		c.tx = transaction{}
		c.t.w.error("EXECABORT Transaction discarded because of previous errors.")
	default:
		tx.open, tx.running = false, true
		c.t.w.array(tx.commands)
		return executing
	}
	return done
}

// The watch function rejects the unsupported WATCH command. It also aborts the next transaction,
// because the client expects WATCH to guard that transaction.
func watch(c *client, _ [][]byte) {
	if c.tx.open {
		c.t.w.error("ERR WATCH inside MULTI is not allowed")
		return
	}
	c.tx.abort()
	c.t.w.error("ERR WATCH is not supported, and the next EXEC will do nothing: INCR and SETNX need no transaction")
}

func unwatch(c *client, _ [][]byte) {
	if !c.tx.running {
		c.tx = transaction{}
	}
	c.t.w.simple("OK")
}
