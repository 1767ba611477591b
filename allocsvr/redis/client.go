package redis

import (
	"errors"
	"fmt"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/crowd"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// client is a peer as its commands see it, whichever front it came through. It is
// used by one goroutine at a time.
type client struct {
	s *Server
	// id is unique among the clients of this server.
	id int64
	// guest is its connection among all of the port.
	guest *crowd.Guest
	// authed: it need not give the password.
	authed bool
	// who has logged in; what they may do can change at any time.
	who    *access.Login
	resp   int // 2 or 3
	space  int // the database number
	db     rediskey.Database
	name   string
	tx     transaction
	parser parser
	t      *turn // while commands are carried out
	held   int   // what hold has counted

	subscriptions []subscription
}

// letIn tells whether it may do anything that needs a login.
func (c *client) letIn() bool { return c.authed && c.who.May(readRule) == nil }

var readRule = access.RuleOf(access.Redis, "GET")

const (
	// strangerArgs is how many arguments a command may have that comes in parts from a client
	// who has not logged in, as redis-server has it.
	strangerArgs = 10
	// heldMax bounds what all clients together make the server keep from one turn to the next:
	// parts of commands, transactions, and replies that nobody takes.
	heldMax = 32 << 20
	// heldSmall is not worth counting.
	heldSmall = 8 << 10
)

// hold counts what the client makes the server keep, with so many bytes of buffers. It is false
// when there is no room for that.
func (c *client) hold(buffers int) bool {
	n := buffers + cap(c.parser.spans)*spanBytes + cap(c.tx.text)
	if n <= heldSmall {
		n = 0
	}
	more := n - c.held
	c.held = n
	return more == 0 || c.s.held.Add(int64(more)) <= heldMax || more < 0
}

// release lets go of all that is kept, for when it was sent its last reply.
func (c *client) release() {
	c.parser, c.tx = parser{}, transaction{}
	c.s.held.Add(-int64(c.held))
	c.held = 0
}

var errNoRoom = protocolErrorf("client buffers are full of partial commands or unread replies: try again")

// verdict is what became of a command.
type verdict uint8

const (
	// done: and the next one may follow.
	done verdict = iota
	// waiting: its replies come when what turn.waits says is over.
	waiting
	// redo: what was before it has to wait; it is to be carried out after that.
	redo
	// quit: the connection ends when its replies are sent.
	quit
	// full: there are so many replies that they are to be sent first.
	full
	// executing: the commands of the transaction come next.
	executing
)

// unsentMax is how many bytes of replies are gathered before they are sent. One
// command's may come on top.
const unsentMax = 64 << 10

// carryOut carries out the commands of in, of which it used as many bytes. With
// done, the rest is a part of a command.
func (c *client) carryOut(in []byte) (used int, v verdict) {
	defer func() {
		if v != waiting {
			c.t.endRequests()
		}
	}()
	for {
		if c.tx.runs {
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

func (c *client) commands(in []byte) (used int, v verdict) {
	t := c.t
	for used < len(in) {
		args, n, err := c.parser.next(in[used:], t.args)
		t.args = args
		if n == 0 && err == nil && c.parser.multi && c.parser.left+len(c.parser.spans) > strangerArgs && !c.letIn() {
			err = protocolErrorf("unauthenticated multibulk length")
		}
		switch {
		case err != nil && !c.settle():
			return used, waiting // it comes again
		case err != nil:
			var pe *protocolError
			if errors.As(err, &pe) {
				t.w.error("ERR " + pe.Error())
			}
			return len(in), quit
		case n == 0:
			return used, c.settled()
		case len(args) == 0:
			used += n
			continue
		}
		if c.id < c.s.disconnectBelow.Load() && !c.tx.runs {
			if !c.settle() {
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
		if len(t.w.b) > unsentMax && !c.tx.runs {
			if v = c.settled(); v == done {
				v = full
			}
			return used, v
		}
	}
	return used, c.settled()
}

func (c *client) settled() verdict {
	if !c.settle() {
		return waiting
	}
	return done
}

// transaction is what a connection has said since MULTI. Its commands are kept as
// they came, and EXEC carries them out as if they came now.
//
// Whatever was refused since MULTI, or by WATCH before it, spoils it: then EXEC
// carries out nothing. A client that sends MULTI … EXEC in one go sees the refusal too late.
type transaction struct {
	open, spoiled, runs bool

	commands int
	text     []byte
	at       int // how much of text is carried out
}

// transactionMax bounds the text of a transaction, as maxCommand does that of a command.
const transactionMax = maxCommand

// queue takes in a command that came after MULTI; raw is all of it.
func (c *client) queue(args [][]byte, raw []byte) verdict {
	tx := &c.tx
	cmd, reason := c.find(args)
	switch {
	case reason != "":
	case cmd.kind&atOnce != 0:
		return c.do(args)
	case cmd.kind&alone != 0:
		reason = fmt.Sprintf("ERR %s is not allowed in a transaction", printable(args[0]))
	case len(tx.text)+len(raw) > transactionMax:
		reason = fmt.Sprintf("ERR transaction of more than %d bytes: send fewer commands at once", transactionMax)
	}
	if reason != "" {
		tx.spoil()
		return c.refuse(reason)
	}
	if !tx.spoiled {
		tx.commands++
		tx.text = append(tx.text, raw...)
	}
	c.t.w.simple("QUEUED")
	return done
}

func (tx *transaction) spoil() { *tx = transaction{open: tx.open, spoiled: true} }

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

// execute begins to carry out a transaction; carryOut goes on with it.
func execute(c *client, _ [][]byte) verdict {
	switch tx := &c.tx; {
	case !tx.open:
		c.t.w.error("ERR EXEC without MULTI")
	case tx.spoiled:
		c.tx = transaction{}
		c.t.w.error("EXECABORT Transaction discarded because of previous errors.")
	default:
		tx.open, tx.runs = false, true
		c.t.w.array(tx.commands)
		return executing
	}
	return done
}

// watch is refused, and with it the transaction that relies on it.
func watch(c *client, _ [][]byte) {
	if c.tx.open {
		c.t.w.error("ERR WATCH inside MULTI is not allowed")
		return
	}
	c.tx.spoil()
	c.t.w.error("ERR WATCH is not supported, and the next EXEC will do nothing: INCR and SETNX need no transaction")
}

func unwatch(c *client, _ [][]byte) {
	if !c.tx.runs {
		c.tx = transaction{}
	}
	c.t.w.simple("OK")
}
