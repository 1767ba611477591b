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

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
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
