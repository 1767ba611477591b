package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

const (
	// watchWriteTimeout is how long a write to a slow reader may block before its stream is closed.
	watchWriteTimeout = 10 * time.Second
	// The range of heartbeat_ms.
	heartbeatMinMs, heartbeatMaxMs = 100, 1000
)

type watchRequest struct {
	keyList
	HeartbeatMs uint32 `json:"heartbeat_ms"`
}

// watch sends a server-sent event whenever a key's counter changes, and a "problem" event if a key
// is refused or temporarily unavailable. An idle stream gets heartbeats. They are comments by
// default, but clients can request them as events, because browsers hide comments.
func (a *API) watch(x *exchange) (any, error) {
	var q watchRequest
	if err := a.readKeys(x, &q, &q.keyList); err != nil {
		return nil, err
	}
	if q.HeartbeatMs != 0 && (q.HeartbeatMs < heartbeatMinMs || q.HeartbeatMs > heartbeatMaxMs) {
		return nil, badRequest("heartbeat_ms is %d: want %d to %d", q.HeartbeatMs, heartbeatMinMs, heartbeatMaxMs)
	}
	if err := x.setKeys(noArguments); err != nil {
		return nil, err
	}
	heartbeat, ok := heartbeats[x.query.Get("heartbeat")]
	if !ok {
		return nil, badRequest("heartbeat=%.40q: want comment or event", x.query.Get("heartbeat"))
	}
	handover := x.query.Get("handover")
	if handover != "" && handover != "true" && handover != "false" {
		return nil, badRequest("handover=%.40q: want true or false", handover)
	}
	resume, err := parsePosition(x.query.Get("resume"))
	if err != nil {
		return nil, err
	}
	release, refusal := x.TakeHTTPStream()
	if refusal != nil {
		return nil, &problem{
			Status: http.StatusTooManyRequests, Kind: kindText(client.KindBusy),
			Detail: refusal.Message, Remedy: "watch several keys in one stream, or use another node",
		}
	}
	defer release()
	s := &eventStream{exchange: x, heartbeat: heartbeat, lastRestore: a.restoreClock(x.Context())}
	if len(x.Items) == 0 { // every key was refused
		x.Record(x.refused[0])
		_ = s.send(&seqpb.KeyValues{}) // an error can only mean that the client has disconnected
		return nil, nil
	}
	opts := dispatch.WatchOptions{Heartbeat: time.Duration(q.HeartbeatMs) * time.Millisecond, Handover: handover == "true"}
	// A position must not pass the changes of a key that the client will ask for again.
	mayReturn := func(refusal error) bool { return refusal != nil && dispatch.Retryable(refusal) }
	if x.query.Get("resume") != "" && !slices.ContainsFunc(x.refused, mayReturn) {
		opts.Positions, opts.Resume = true, resume
	}
	err = x.Watch(opts, s.send)
	if s.lastWrite.IsZero() {
		return nil, err
	}
	// Any other final error may concern only some of the keys. The client learns which when it reconnects.
	switch space := x.Items[0].Space.Name; {
	case x.r.Context().Err() != nil, errors.Is(err, errRestored):
	case status.IsDroppedSpace(err, space):
		s.sendEnd(status.DroppedSpace(space)) // The forwarded error names only one of the keys.
	case dispatch.Retryable(err):
		s.sendEnd(err)
	}
	return nil, nil // the HTTP status has been sent
}

// parsePosition returns nil for a stream that continues no other.
func parsePosition(text string) (*seqpb.WatchPosition, error) {
	if text == "" || text == "new" {
		return nil, nil
	}
	first, second, _ := strings.Cut(text, "-")
	history, historyErr := strconv.ParseUint(first, 16, 64)
	index, indexErr := strconv.ParseUint(second, 16, 64)
	if historyErr != nil || indexErr != nil {
		return nil, badRequest("resume=%.40q: want new, or the position of an earlier stream", text)
	}
	return &seqpb.WatchPosition{History: history, Index: index}, nil
}

var heartbeats = map[string]string{"": ":\n\n", "comment": ":\n\n", "event": "event: heartbeat\ndata: {}\n\n"}

type eventStream struct {
	*exchange
	heartbeat string
	lastWrite time.Time
	// lastRestore returns the time of the latest restore. restored is the time that the response's header gives.
	lastRestore func() int64
	restored    int64
}

// restoredHeader has the time of the cluster's latest restore in Unix milliseconds, or 0. A restore can lower
// counters, so a client that sees a later time must forget the values that it has.
const restoredHeader = "Seqsvr-Restored"

var errRestored = errors.New("the cluster has been restored since the stream began")

// restoreClock returns a function that gives the value of restoredHeader. A node's own routes cover only its Set. The
// keys of other Sets are watched through its SDK client, which therefore knows their restores.
func (a *API) restoreClock(ctx context.Context) func() int64 {
	var forwarder *client.Client
	return func() int64 {
		own := a.cfg.Routes.Hub.Load()
		if forwarder == nil && len(own.Sets) > 1 {
			forwarder, _ = a.cfg.Client(ctx) // Without the client, the stream has no values of other Sets.
		}
		if forwarder == nil {
			return own.LastRestore()
		}
		return max(own.LastRestore(), forwarder.Routes().LastRestore())
	}
}

// sendEnd tells the client why its keys are no longer watched.
func (s *eventStream) sendEnd(why error) {
	m, failure := &seqpb.KeyValues{}, dispatch.ForwardedFailure(why)
	for item := range s.Items {
		m.Failures = append(m.Failures, failure.At(item))
	}
	_ = s.send(m) // an error can only mean that the client has disconnected
}

func (s *eventStream) appendProblem(text []byte, key string, err error) []byte {
	return fmt.Appendf(text, "event: problem\ndata: %s\n\n", s.encode(failedKeyOf(key, notAllocated(err))))
}

func (s *eventStream) send(m *seqpb.KeyValues) error {
	var text []byte
	restored := s.lastRestore()
	if !s.lastWrite.IsZero() && restored > s.restored {
		return errRestored // The client reconnects, and gets the new time with the current values.
	}
	if s.lastWrite.IsZero() {
		s.restored = restored
		s.w.Header().Set(restoredHeader, strconv.FormatInt(restored, 10))
		s.w.Header().Set("Content-Type", "text/event-stream")
		s.w.Header().Set("X-Accel-Buffering", "no") // nginx buffers responses by default
		text = []byte(": watching\n\n")
		for i, err := range s.refused {
			if err != nil {
				text = s.appendProblem(text, s.keys[i], err)
			}
		}
	}
	for i, at := range m.Index {
		text = fmt.Appendf(text, "data: %s\n\n", s.encode(answers.Current{Key: s.keys[s.positions[at]], Current: int64(m.Current[i])}))
	}
	for _, f := range m.Failures {
		text = s.appendProblem(text, s.keys[s.positions[f.Index]], &status.Failure{Code: f.Code, Message: f.Message})
	}
	if p := m.Position; p != nil {
		text = fmt.Appendf(text, "event: position\ndata: {\"position\":\"%x-%x\"}\n\n", p.History, p.Index)
	}
	if m.Leaving {
		text = append(text, "event: leaving\ndata: {\"leaving\":true}\n\n"...)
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
