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
	// eventsMax is how many events wait for the directory. More than that are only in this node's log.
	eventsMax = 256
	// eventsPause follows a log that did not take them.
	eventsPause = time.Second
	// storeLostAfter is for how long a store is silent before that is an event.
	storeLostAfter = 3 * time.Second
)

// Events are on their way to the directory's log. Nobody waits for them.
type Events struct {
	set   string
	log   *zap.Logger
	queue chan state.Event
}

// NewEvents makes a queue of a Set's events; Run sends them.
func NewEvents(set string, log *zap.Logger) *Events {
	return &Events{set: set, log: log, queue: make(chan state.Event, eventsMax)}
}

// Note writes an event down. It does not wait. A nil Events forgets it.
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

// Run has commit write what is noted, several at once, until ctx ends. Commit is asked
// again when it fails: an event that is there already is not written twice.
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
				e.log.Info("events wait for the directory", zap.Int("events", len(c.Events)), zap.Error(err))
			}
			if !notify.Pause(ctx, eventsPause) {
				return
			}
		}
	}
}

// watchStores notes when a store falls silent and when it is back.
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
