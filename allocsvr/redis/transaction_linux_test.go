package redis

import (
	"fmt"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestTransactionRunsCompletelyOrNotAtAll(t *testing.T) {
	const queued = "+QUEUED\r\n"
	for name, c := range map[string]struct {
		in, want string
		last     map[uint64]int
	}{
		"all warm":  {"MULTI\r\nINCR 1\r\nINCR 1\r\nGET 1\r\nEXEC\r\nINCR 1\r\n", "+OK\r\n" + queued + queued + queued + "*3\r\n:1\r\n:2\r\n$1\r\n2\r\n:3\r\n", map[uint64]int{1: 3}},
		"none":      {"MULTI\r\nEXEC\r\nPING\r\n", "+OK\r\n*0\r\n+PONG\r\n", nil},
		"discarded": {"MULTI\r\nINCR 1\r\nDISCARD\r\nINCR 2\r\n", "+OK\r\n" + queued + "+OK\r\n:1\r\n", map[uint64]int{2: 1}},
		"with waits": {
			"INCR 1\r\nMULTI\r\nINCR 650\r\nINCR 1\r\nINCR 5000\r\nGET 650\r\nINCR 651\r\nEXEC\r\nINCR 650\r\n",
			":1\r\n+OK\r\n" + strings.Repeat(queued, 5) + "*5\r\n:1\r\n:2\r\n:1000001\r\n$1\r\n1\r\n:1\r\n:2\r\n", map[uint64]int{1: 2, 650: 2, 651: 1},
		},
		"an unknown command": {
			"MULTI\r\nINCR 1\r\nFOO\r\nINCR 1\r\nEXEC\r\nINCR 1\r\n",
			"+OK\r\n" + queued + "-ERR unknown command 'FOO'\r\n" + queued + "-EXECABORT Transaction discarded because of previous errors.\r\n:1\r\n", map[uint64]int{1: 1},
		},
		"a wrong number of arguments": {
			"MULTI\r\nINCR 1\r\nINCR\r\nEXEC\r\n",
			"+OK\r\n" + queued + "-ERR wrong number of arguments for 'incr' command\r\n-EXECABORT Transaction discarded because of previous errors.\r\n", nil,
		},
		"a refused watch before it": {
			"WATCH 1\r\nMULTI\r\nINCR 1\r\nEXEC\r\nMULTI\r\nINCR 1\r\nEXEC\r\n",
			"-ERR WATCH is not supported, and the next EXEC will do nothing: INCR and SETNX need no transaction\r\n+OK\r\n" + queued +
				"-EXECABORT Transaction discarded because of previous errors.\r\n+OK\r\n" + queued + "*1\r\n:1\r\n", map[uint64]int{1: 1},
		},
		"an error of one command": {
			"MULTI\r\nINCR 1\r\nINCRBY 1 -1\r\nINCR 1\r\nUNWATCH\r\nEXEC\r\n",
			"+OK\r\n" + strings.Repeat(queued, 4) + "*4\r\n:1\r\n-ERR increment must not be negative: numbers are never taken back\r\n:2\r\n+OK\r\n", map[uint64]int{1: 2},
		},
		"one in another": {"MULTI\r\nMULTI\r\nINCR 1\r\nEXEC\r\n", "+OK\r\n-ERR MULTI calls can not be nested\r\n" + queued + "*1\r\n:1\r\n", map[uint64]int{1: 1}},
		"none begun":     {"EXEC\r\nDISCARD\r\n", "-ERR EXEC without MULTI\r\n-ERR DISCARD without MULTI\r\n", nil},
	} {
		t.Run(name, func(t *testing.T) {
			for at := 0; at <= len(c.in); at += 1 + len(c.in)/20 {
				l := newCounters()
				h := newManualStream(t, l)
				h.send([]byte(c.in[:at]))
				h.send([]byte(c.in[at:]))
				h.want(c.want)
				l.mu.Lock()
				if len(l.last) != len(c.last) {
					t.Errorf("%v are at %v", c.last, l.last)
				}
				for k, last := range l.last {
					if c.last[k.Hi] != int(last) {
						t.Errorf("%v is at %d, want %d", k, last, c.last[k.Hi])
					}
				}
				l.mu.Unlock()
				if h.f.tx.text != nil || h.f.tx.running || h.f.tx.open {
					t.Error("something is left of it")
				}
			}
		})
	}
}

func TestOversizedTransactionIsAborted(t *testing.T) {
	l := newCounters()
	h := newManualStream(t, l)
	h.send([]byte("MULTI\r\n"))
	h.want("+OK\r\n")
	command := []byte("INCR 1" + strings.Repeat(" ", 4000) + "\r\n")
	for sent := 0; sent < 2*transactionMax; sent += len(command) {
		h.send(command)
		if len(h.f.tx.text) > transactionMax {
			t.Fatal("it grows without end")
		}
		h.conn.out.Reset()
	}
	h.send([]byte("EXEC\r\nPING\r\n"))
	h.want("-EXECABORT Transaction discarded because of previous errors.\r\n+PONG\r\n")
	if len(l.last) != 0 {
		t.Errorf("allocated: %v", l.last)
	}
}

// All replies of a transaction are buffered, so that it runs completely even if the client stops
// reading.
func TestLargeTransactionReturnsAllReplies(t *testing.T) {
	testenv.Slow(t)
	l := newCounters()
	h := newManualStream(t, l)
	const n = 20_000
	h.send([]byte("MULTI\r\n" + strings.Repeat("INCR 1\r\n", n) + "EXEC\r\n"))
	want := "+OK\r\n" + strings.Repeat("+QUEUED\r\n", n) + fmt.Sprintf("*%d\r\n", n)
	for i := range n {
		want += fmt.Sprintf(":%d\r\n", i+1)
	}
	h.want(want)
}
