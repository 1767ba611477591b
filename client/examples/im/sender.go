package im

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/seqsvr/seqsvr/client"
)

// Numbers is the part of *client.Client that this package uses.
type Numbers interface {
	Alloc(ctx context.Context, key client.Key, opts ...client.CallOption) (client.Result, error)
	Diff(ctx context.Context, marks []client.Mark) ([]client.Difference, error)
	Gaps(ctx context.Context, key client.Key) ([]client.Gap, error)
	WatchKeys(ctx context.Context, keys []client.Key, f func(client.KeyNews)) error
}

// Sender assigns sequence numbers to messages and stores them. It is safe for concurrent use.
type Sender struct {
	Numbers Numbers
	Store   Store
	// Push, if not nil, is called with each stored message, to deliver it to online devices. A
	// failed delivery is harmless, because devices detect and fetch missed messages.
	Push func(Message)
	// Skew is the maximum clock difference between the message store and the AllocSvrs; 0 means 1
	// s. Too small a value can cause false reports of lost messages. Too large a value can hide
	// real losses after a machine failure.
	Skew time.Duration
}

const (
	convBytesMax = 128
	defaultSkew  = time.Second
	retryFirst   = 20 * time.Millisecond
	retryLongest = time.Second
)

// Send assigns a number to a draft and stores it as a message. It retries until ctx ends or a
// failure is permanent. After a failure the draft stays pending, and any process can finish it with
// Send or Resume.
//
// If the store returns ErrRejected, the draft is abandoned and Send returns ErrAbandoned.
func (s *Sender) Send(ctx context.Context, d Draft) (Message, error) {
	return s.finish(ctx, d, s.attempt)
}

// ErrAbandoned reports that a draft was abandoned and will never be stored. To send the same text
// again, use a new ID.
var ErrAbandoned = errors.New("abandoned")

// Abandon gives up a draft that Send could not finish. It stores an empty placeholder
// (Message.Void) under the draft's number, so that readers neither wait for the message nor report
// it as lost. If the message was already stored, Abandon keeps and returns it.
func (s *Sender) Abandon(ctx context.Context, d Draft) (Message, error) {
	return s.finish(ctx, d, func(ctx context.Context, d Draft) (Message, error) {
		m, stored, err := s.begin(ctx, d)
		if err != nil || stored {
			return m, err
		}
		return s.Store.Put(ctx, m.voided())
	})
}

func (s *Sender) finish(ctx context.Context, d Draft, step func(context.Context, Draft) (Message, error)) (m Message, err error) {
	if d.ID == (ID{}) {
		return Message{}, errors.New("a message without an id cannot be sent again: give it a UUID on the device that wrote it")
	}
	if len(d.Conv) == 0 || len(d.Conv) > convBytesMax || !utf8.ValidString(d.Conv) {
		return Message{}, fmt.Errorf("conversation %q: want a name of 1 to %d bytes in UTF-8", d.Conv, convBytesMax)
	}
	if err := retryUntilDone(ctx, func() error { m, err = step(ctx, d); return err }); err != nil {
		return Message{}, d.failed(err)
	}
	return m, nil
}

func (d Draft) failed(err error) error {
	return fmt.Errorf("message %s of conversation %q: %w", d.ID, d.Conv, err)
}

func (s *Sender) attempt(ctx context.Context, d Draft) (Message, error) {
	m, stored, err := s.begin(ctx, d)
	abandoned := ErrAbandoned
	if err == nil && !stored {
		void := m.voided()
		if m, err = s.Store.Put(ctx, m); errors.Is(err, ErrRejected) {
			abandoned = fmt.Errorf("%w: %w", ErrAbandoned, err)
			m, err = s.Store.Put(ctx, void)
		}
	}
	switch {
	case err != nil:
		return Message{}, err
	case m.Void:
		return Message{}, abandoned
	case s.Push != nil:
		s.Push(m)
	}
	return m, nil
}

func (s *Sender) begin(ctx context.Context, d Draft) (m Message, stored bool, err error) {
	begun, err := s.Store.Begin(ctx, d)
	if err != nil {
		return Message{}, false, err
	}
	if begun.Stored != nil {
		return *begun.Stored, true, nil
	}
	m, err = s.number(ctx, d, begun)
	return m, false, err
}

// number allocates a draft's number. Retries get the same number for as long as the draft's ID is
// in the deduplication cache.
func (s *Sender) number(ctx context.Context, d Draft, begun Begun) (Message, error) {
	r, err := s.Numbers.Alloc(ctx, Key(d.Conv), client.WithRequestID(d.ID))
	if err != nil {
		return Message{}, err
	}
	m := Message{Draft: d, Seq: r.First, Prev: r.Prev, Hole: r.Discontinuity}
	skew := s.Skew
	if skew == 0 {
		skew = defaultSkew
	}
	// A retry that was not deduplicated may have wasted a number. Record the range that contains
	// it, so that devices do not mistake it for a lost message.
	tried := begun.Again || r.Repeated
	if tried && !r.Replayed && r.WindowSince.After(begun.At.Add(-skew)) && begun.Last < m.Prev {
		m.Stray = &Span{begun.Last + 1, m.Prev}
	}
	return m, nil
}

// Resume finishes sending the drafts that dead processes left behind. No other process may be
// sending those drafts. One failing draft does not block the rest.
func (s *Sender) Resume(ctx context.Context) error {
	drafts, err := s.Store.Pending(ctx, "")
	if err != nil {
		return err
	}
	var failures error
	err = retryUntilDone(ctx, func() (retry error) {
		drafts = slices.DeleteFunc(drafts, func(d Draft) bool {
			_, err := s.attempt(ctx, d)
			switch {
			case err == nil:
			case permanent(err):
				failures = errors.Join(failures, d.failed(err))
			default:
				retry = d.failed(err)
				return false
			}
			return true
		})
		return retry
	})
	return errors.Join(failures, err)
}

func permanent(err error) bool {
	var taken *TakenError
	return errors.As(err, &taken) || errors.Is(err, ErrAbandoned) || errors.Is(err, ErrRejected) ||
		errors.Is(err, client.ErrInvalidArgument) || errors.Is(err, client.ErrExhausted) || errors.Is(err, client.ErrUnauthorized)
}

func retryUntilDone(ctx context.Context, try func() error) error {
	pause := retryFirst
	for {
		err := try()
		if err == nil || permanent(err) {
			return err
		}
		t := time.NewTimer(pause)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return fmt.Errorf("%w; the last failure: %w", ctx.Err(), err)
		}
		pause = min(2*pause, retryLongest)
	}
}
