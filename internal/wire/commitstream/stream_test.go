package commitstream

import (
	"bytes"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"

	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type call struct {
	q    *seqpb.ExecuteRequest
	done doneFunc
}

type leader chan call

func (l leader) StartExecute(q *seqpb.ExecuteRequest, done doneFunc) { l <- call{q, done} }

type outcome struct {
	rep *seqpb.ExecuteReply
	err error
}

func connect(t *testing.T, l leader, stop chan struct{}) (start func(batch ...byte) <-chan outcome) {
	near, far := net.Pipe()
	go func() {
		if _, err := io.ReadFull(far, make([]byte, len(Preface))); err == nil {
			Serve(far, &frames.Reader{Src: far, Max: 100}, l, stop)
		}
	}()
	s := Open(func() (net.Conn, error) { return near, nil })
	t.Cleanup(func() { _ = s.Close() })
	return func(batch ...byte) <-chan outcome {
		got := make(chan outcome, 1)
		s.StartExecute(&seqpb.ExecuteRequest{Batch: batch}, func(rep *seqpb.ExecuteReply, err error) { got <- outcome{rep, err} })
		return got
	}
}

func TestBatchesStartInOrderAndGetTheirOwnReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := make(leader, 3)
		start := connect(t, l, nil)
		first, second, third := start(1), start(2), start(3)
		a, b, c := <-l, <-l, <-l
		c.done(&seqpb.ExecuteReply{Outcome: c.q.Batch}, nil)
		b.done(nil, errors.New("leadership lost"))
		a.done(&seqpb.ExecuteReply{Outcome: a.q.Batch}, nil)
		for want, got := range map[byte]outcome{1: <-first, 3: <-third} {
			if got.err != nil || !bytes.Equal(got.rep.Outcome, []byte{want}) {
				t.Errorf("batch %d: %v, %v", want, got.rep, got.err)
			}
		}
		if got := <-second; got.err == nil || got.err.Error() != "leadership lost" {
			t.Errorf("the failed batch: %v", got.err)
		}
	})
}

func TestEndOfTheStreamFailsAllBatches(t *testing.T) {
	for _, oversized := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l, stop := make(leader, 1), make(chan struct{})
			start := connect(t, l, stop)
			pending := start(1)
			if <-l; oversized {
				start(make([]byte, 200)...)
			} else {
				close(stop)
			}
			if before, after := <-pending, <-start(2); before.err == nil || after.err == nil {
				t.Errorf("got %v and %v, want errors", before, after)
			}
		})
	}
}

func TestFailedDialFailsBatches(t *testing.T) {
	refused, got := errors.New("refused"), make(chan error, 1)
	Open(func() (net.Conn, error) { return nil, refused }).StartExecute(&seqpb.ExecuteRequest{}, func(_ *seqpb.ExecuteReply, err error) { got <- err })
	if err := <-got; !errors.Is(err, refused) {
		t.Errorf("got %v", err)
	}
}
