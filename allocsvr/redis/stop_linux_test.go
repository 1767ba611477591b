package redis

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testenv"
)

// Every issued number reaches its client, even if the client keeps sending during Stop.
func TestStopLosesNoRepliesWhileClientsKeepSending(t *testing.T) {
	s, l := start(t, Config{linger: 10 * time.Second})
	var wg, answered sync.WaitGroup
	told := make([]terms.Seq, 8)
	answered.Add(len(told))
	for i := range told {
		c := raw(t, s)
		command := fmt.Sprintf("*2\r\n$4\r\nINCR\r\n$1\r\n%d\r\n", i)
		pipe := []byte(strings.Repeat(command, 100))
		wg.Go(func() {
			for err := error(nil); err == nil; time.Sleep(100 * time.Microsecond) {
				_, err = c.Write(pipe[:len(pipe)-i]) // for most clients, this write ends in the middle of a command
				if err == nil {
					_, err = c.Write(pipe[len(pipe)-i:])
				}
			}
		})
		wg.Go(func() {
			defer c.Close()
			for r := bufio.NewReader(c); ; told[i]++ {
				if told[i]%100 == 0 {
					time.Sleep(time.Millisecond) // read slowly, so that replies accumulate
				}
				if _, err := r.ReadString('\n'); err != nil {
					if !errors.Is(err, io.EOF) {
						t.Errorf("after %d replies: %v", told[i], err)
					}
					return
				}
				if told[i] == 1000 {
					answered.Done()
				}
			}
		})
	}
	answered.Wait()
	if err := s.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	wg.Wait()
	for i, n := range told {
		if issued := l.last[terms.Key{Space: 1, Hi: uint64(i)}]; n != issued || n == 0 {
			t.Errorf("uid %d: %d numbers were issued, %d told", i, issued, n)
		}
	}
}

// Closing a socket with unread input would reset the connection and lose the reply.
func TestStopDeliversReplyDespiteUnreadInput(t *testing.T) {
	h := newManualLoop(t, newCounters())
	h.send([]byte("PING\r\nIN"))
	h.l.step()
	h.send([]byte("CR 1\r\n"))
	h.c.s.refuse()
	h.l.checkNotifications()
	h.want("+PONG\r\n")
	if n, err := unix.Read(h.peer, make([]byte, 10)); n != 0 || err != nil {
		t.Errorf("read %d, %v; want the end", n, err)
	}
	_ = unix.Shutdown(h.peer, unix.SHUT_WR)
	h.l.step()
	if h.l.open != 0 {
		t.Error("left open when the peer has closed")
	}
}

func TestStopDoesNotWaitForPeersThatDoNotClose(t *testing.T) {
	testenv.Slow(t)
	for _, sent := range []string{"PING\r\n", "QUIT\r\n", "*1000000\r\n", "PING\r\nINCR"} {
		s, _ := start(t, Config{MaxWait: time.Hour})
		conn := raw(t, s)
		_, _ = io.WriteString(conn, sent)
		if _, err := bufio.NewReader(conn).ReadString('\n'); err != nil {
			t.Errorf("%q: %v", sent, err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Errorf("%q: %v", sent, err)
		}
	}
}

// A stop that arrives while a wakeup is pending sends no wakeup of its own.
func TestLoopSeesAStopThatSharesAWakeup(t *testing.T) {
	s, _ := start(t, Config{})
	l := s.loops.all[0]
	l.mu.Lock()
	l.wakePending = true
	l.poll.wake()
	time.Sleep(20 * time.Millisecond) // lets the loop reach the mutex; the test passes without it
	s.refuse()
	l.mu.Unlock()

	ended := func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.closed
	}
	for deadline := time.Now().Add(30 * time.Second); !ended(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the loop still runs")
		}
	}
}
