// Package commitstream sends an AllocSvr's write batches to the Raft leader over one long-lived
// connection. The leader starts the batches in the order in which they arrive.
//
// The client sends Preface and the server echoes it. Later messages use the format of package
// frames. Each batch is an ExecuteRequest in an Alloc frame. The answer is an ExecuteReply in a
// Reply frame, or an error text in a Status frame if the outcome is unknown.
package commitstream

import (
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// Preface is the first message on a connection. It has the same length as frames.Preface.
const Preface = "seqcomm\x01"

// InFlightMax is the maximum number of unanswered batches on one stream.
const InFlightMax = 16

// Executor submits batches for commit. The leader and the client end of a stream implement it.
type Executor interface {
	// StartExecute does not wait for the commit. It calls done once, perhaps before it
	// returns; done must not block. After an error the outcome is unknown.
	StartExecute(q *seqpb.ExecuteRequest, done func(*seqpb.ExecuteReply, error))
}

// Stream is the AllocSvr's end of a commit stream. Only one goroutine at a time may call
// StartExecute.
type Stream interface {
	Executor
	// Close abandons the unanswered batches. Their done functions may or may not still be called.
	Close() error
}

// Direct is the Stream to a leader in the same process.
type Direct struct{ Executor }

// Close implements Stream.
func (Direct) Close() error { return nil }

func appendMessage(b []byte, kind frames.Kind, number uint64, m interface{ Marshal([]byte) ([]byte, error) }) ([]byte, error) {
	at := len(b)
	b, err := m.Marshal(frames.Begin(b, kind, 0, number))
	if err == nil {
		frames.Finish(b, at)
	}
	return b, err
}
