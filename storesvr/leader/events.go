package leader

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/storesvr/state"
)

const (
	// eventsMax limits the queue for the cluster's event log. Further events are only logged
	// locally.
	eventsMax   = 256
	eventsPause = time.Second
	// storeLostAfter is how long a store must be unresponsive before the leader records an event.
	storeLostAfter = 3 * time.Second
)

// Events queues entries for the cluster's event log and commits them asynchronously.
type Events struct {
	set   string
	log   *zap.Logger
	queue chan state.Event
}

// NewEvents returns an event queue for a Set. Run sends the queued events.
func NewEvents(set string, log *zap.Logger) *Events {
	return &Events{set: set, log: log, queue: make(chan state.Event, eventsMax)}
}

// Note queues an event without blocking. A nil Events discards it.
func (e *Events) Note(ev state.Event) {
	if e == nil {
		return
	}
	ev.TimeMS, ev.Set = time.Now().UnixMilli(), e.set
	select {
	case e.queue <- ev:
	default:
		e.log.Warn("the audit log accepts no more events", zap.String("event", ev.Kind), zap.String("about", ev.About),
			zap.String("user", ev.User), zap.String("from", ev.From), zap.String("detail", ev.Detail))
	}
}

// Run passes the queued events in batches to the commit function until ctx ends. It retries after a
// failure, which is safe because the event log ignores duplicates.
func (e *Events) Run(ctx context.Context, commit func(context.Context, state.Note) error) {
	for {
		var c state.Note
		select {
		case ev := <-e.queue:
			c.Events = append(c.Events, ev)
		case <-ctx.Done():
			return
		}
		for len(e.queue) > 0 {
			c.Events = append(c.Events, <-e.queue)
		}
		for told := false; ; told = true {
			err := commit(ctx, c)
			if err == nil {
				break
			}
			if !told && ctx.Err() == nil {
				e.log.Info("could not commit events to the directory; retrying", zap.Int("events", len(c.Events)), zap.Error(err))
			}
			if !notify.Pause(ctx, eventsPause) {
				return
			}
		}
	}
}

// watchStores records an event when a store becomes unresponsive and when it recovers.
func (t *term) watchStores() {
	for _, m := range t.l.group.Members() {
		switch lost := m.Silent >= storeLostAfter; {
		case lost && !t.silentStores[m.ID]:
			t.silentStores[m.ID] = true
			t.l.cfg.Events.Note(state.Event{Kind: "store lost", About: m.ID, Detail: fmt.Sprintf("unreachable for %v", m.Silent.Round(time.Second))})
		case m.Silent == 0 && t.silentStores[m.ID]:
			delete(t.silentStores, m.ID)
			t.l.cfg.Events.Note(state.Event{Kind: "store back", About: m.ID})
		}
	}
}
