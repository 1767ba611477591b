package im

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type pickyStore struct {
	*Memory
	refusal error
	rows    int
}

func (s *pickyStore) Put(ctx context.Context, m Message) (Message, error) {
	if m.Body == draft("c", 2).Body {
		return Message{}, s.refusal
	}
	return s.Memory.Put(ctx, m)
}

func (s *pickyStore) Range(ctx context.Context, conv string, after int64, limit int) ([]Message, error) {
	page, err := s.Memory.Range(ctx, conv, after, limit)
	s.rows += len(page)
	return page, err
}

type sequential struct {
	*numbers
	Store
	id ID
}

func (s *sequential) Begin(ctx context.Context, d Draft) (Begun, error) {
	s.id = d.ID
	return s.Store.Begin(ctx, d)
}

func (s *sequential) Alloc(ctx context.Context, key client.Key, _ ...client.CallOption) (client.Result, error) {
	return s.numbers.Alloc(context.WithValue(ctx, idKey{}, s.id), key)
}

func newChat(store Store) (*Sender, *screen) {
	both := &sequential{numbers: newNumbers(), Store: store}
	return &Sender{Numbers: both, Store: both}, newScreen(both, store)
}

func (d *screen) syncTo(t *testing.T, done int64, lost ...Span) {
	t.Helper()
	if err := d.Sync(t.Context(), "c"); err != nil || d.Done("c") != done || !slices.Equal(d.losses(), lost) {
		t.Fatalf("done %d, lost %v, %v; want %d and %v", d.Done("c"), d.losses(), err, done, lost)
	}
}

func TestSendAbandonsMessageThatStoreRejects(t *testing.T) {
	s, d := newChat(&pickyStore{Memory: NewMemory(), refusal: ErrRejected})
	send(t, s, draft("c", 1))
	for range 2 {
		if _, err := s.Send(t.Context(), draft("c", 2)); !errors.Is(err, ErrAbandoned) {
			t.Fatal(err)
		}
	}
	send(t, s, draft("c", 3))
	if m, err := s.Abandon(t.Context(), draft("c", 3)); err != nil || m.Void {
		t.Errorf("abandoning a stored message: %+v, %v", m, err)
	}
	d.syncTo(t, 3)
	d.want(t, "c", 1, 3)
}

func TestMessageThatCannotBeStoredDoesNotBlockOtherMessages(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		store := &pickyStore{Memory: NewMemory(), refusal: errors.New("syntax error")}
		store.Lose = func(m Message) bool { return m.Seq == 3 }
		s, d := newChat(store)
		briefly := func() context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		send(t, s, draft("c", 1))
		_, _ = s.Send(briefly(), draft("c", 2))
		for n := 3; n <= 1000; n++ {
			_, _ = store.Begin(t.Context(), draft("c", n))
		}
		err := s.Resume(briefly())
		if pending, _ := store.Pending(t.Context(), ""); len(pending) != 1 || !errors.Is(err, store.refusal) {
			t.Fatalf("%d pending, %v", len(pending), err)
		}
		for range 5 {
			d.syncTo(t, 1)
		}
		if store.rows > 1020 {
			t.Errorf("read %d rows for 1000 messages", store.rows)
		}
		for range 2 {
			if m, err := s.Abandon(t.Context(), draft("c", 2)); err != nil || !m.Void || m.Seq != 2 {
				t.Fatalf("%+v, %v", m, err)
			}
		}
		if err := d.Sync(t.Context(), "c"); err != nil || d.Done("c") != 1000 || d.Unread("c", 0) != 998 {
			t.Errorf("done %d, unread %d, %v", d.Done("c"), d.Unread("c", 0), err)
		}
	})
}

func TestPurgedMessagesAreNotReportedAsLost(t *testing.T) {
	store := NewMemory()
	store.Lose = func(m Message) bool { return m.Seq == 95 }
	s, d := newChat(store)
	for n := 1; n <= 100; n++ {
		if m := send(t, s, draft("c", n)); n == 40 {
			d.Push(m)
		}
	}
	store.Purge("c", 90)
	d.syncTo(t, 100, Span{95, 95})
	if got := d.Unread("c", 0); got != 10 {
		t.Errorf("%d unread, want the pushed one and 9 more", got)
	}

	joined := newScreen(s.Numbers, store)
	joined.StartAfter("c", 98)
	joined.syncTo(t, 100)
	joined.want(t, "c", 99, 100)

	store.Purge("c", 100)
	fresh := newScreen(s.Numbers, store)
	fresh.syncTo(t, 100)
	send(t, s, draft("c", 101))
	fresh.syncTo(t, 101)
	fresh.want(t, "c", 101)
}
