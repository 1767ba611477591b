package httpapi

import (
	"fmt"
	"net/http"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// watchWriteTimeout is how long a write to a slow reader may block before its stream is closed.
const watchWriteTimeout = 10 * time.Second

// watch sends a server-sent event whenever a key's counter changes, and a "problem" event if a key
// is temporarily unavailable. An idle stream gets a heartbeat every second. Heartbeats are comments
// by default, but clients can request them as events, because browsers hide comments.
func (a *API) watch(x *exchange) (any, error) {
	keys, err := x.queryKeys()
	if err != nil {
		return nil, err
	}
	heartbeat, ok := heartbeats[x.query.Get("heartbeat")]
	if !ok {
		return nil, badRequest("heartbeat=%.40q: want comment or event", x.query.Get("heartbeat"))
	}
	select {
	case a.watches <- struct{}{}:
		defer func() { <-a.watches }()
	default:
		return nil, &problem{
			Status: http.StatusTooManyRequests, Kind: kindText(client.KindBusy),
			Detail: fmt.Sprintf("this node has reached its limit of %d watch streams", watchesMax), Remedy: "watch several keys in one stream, or use another node",
		}
	}
	s := &eventStream{exchange: x, keys: keys, heartbeat: heartbeat}
	if err := x.Watch(0, s.send); s.lastWrite.IsZero() {
		return nil, err
	}
	return nil, nil // the HTTP status has been sent, so errors cannot be reported
}

var heartbeats = map[string]string{"": ":\n\n", "comment": ":\n\n", "event": "event: heartbeat\ndata: {}\n\n"}

type eventStream struct {
	*exchange
	keys      []string
	heartbeat string
	lastWrite time.Time
}

func (s *eventStream) send(m *seqpb.KeyValues) error {
	var text []byte
	if s.lastWrite.IsZero() {
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.Header().Set("X-Accel-Buffering", "no") // nginx buffers responses by default
		text = []byte(": watching\n\n")
	}
	for i, at := range m.Index {
		text = fmt.Appendf(text, "data: %s\n\n", s.encode(answers.Current{Key: s.keys[at], Current: int64(m.Current[i])}))
	}
	for _, f := range m.Failures {
		failed := failedKey{s.keys[f.Index], notAllocated(&status.Failure{Code: f.Code, Message: f.Message})}
		text = fmt.Appendf(text, "event: problem\ndata: %s\n\n", s.encode(failed))
	}
	if len(text) == 0 {
		text = []byte(s.heartbeat)
	}
	s.lastWrite = time.Now()
	control := http.NewResponseController(s.w)
	if err := control.SetWriteDeadline(s.lastWrite.Add(watchWriteTimeout)); err != nil {
		return err
	}
	if _, err := s.w.Write(text); err != nil {
		return err
	}
	return control.Flush()
}
