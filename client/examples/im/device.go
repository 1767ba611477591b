package im

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
)

// Device receives the messages of conversations for one user interface. It is safe for concurrent
// use. The Show and Lost callbacks run with the Device's lock held, so they must not call its
// methods.
type Device struct {
	Numbers Numbers
	Store   Store
	// Show is called once per message, in arrival order. The screen should sort messages by Seq.
	Show func(Message)
	// Lost, if not nil, is called with the numbers of lost messages. If such a message appears
	// later, it is passed to Show.
	Lost func(conv string, missing Span)
	// Again is the initial interval at which Follow polls for absent messages; 0 means 200 ms. The
	// interval doubles after each unsuccessful poll, up to 5 s.
	Again time.Duration

	mu    sync.Mutex
	convs map[string]*conversationState
}

type conversationState struct {
	// syncing is held while the conversation is read from the store.
	syncing sync.Mutex
	chain   Chain
	// A check for lost messages covers the numbers 1 through upto, which is 0 between checks. The
	// check must first wait for the sends listed in awaited.
	upto    int64
	awaited []ID
}

const (
	pageMax      = 500
	defaultAgain = 200 * time.Millisecond
	againMax     = 5 * time.Second
)

func (d *Device) conv(name string) *conversationState {
	d.mu.Lock()
	defer d.mu.Unlock()
	f := d.convs[name]
	if f == nil {
		if d.convs == nil {
			d.convs = map[string]*conversationState{}
		}
		f = &conversationState{}
		d.convs[name] = f
	}
	return f
}

// Push accepts a message that was pushed to this device.
func (d *Device) Push(m Message) {
	f := d.conv(m.Conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.add(f, m)
}

func (d *Device) add(f *conversationState, m Message) {
	if f.chain.Add(m) {
		d.Show(m)
	}
}

// Sync brings conversations up to date. It reads all their counters in one call, and reads the
// store only for conversations that are behind.
func (d *Device) Sync(ctx context.Context, convs ...string) error {
	marks := make([]client.Mark, len(convs))
	for i, conv := range convs {
		f := d.conv(conv)
		d.mu.Lock()
		marks[i] = client.Mark{Key: Key(conv), Last: f.chain.done}
		d.mu.Unlock()
	}
	diffs, err := d.Numbers.Diff(ctx, marks)
	var partial *client.PartialError
	if err != nil && !errors.As(err, &partial) {
		return err
	}
	for i, diff := range diffs {
		if diff.Err == nil && diff.Missing > 0 {
			err = errors.Join(err, d.syncUpTo(ctx, convs[i], diff.Current))
		}
	}
	return err
}

func (d *Device) syncUpTo(ctx context.Context, conv string, current int64) error {
	f := d.conv(conv)
	d.mu.Lock()
	f.chain.Tell(current)
	d.mu.Unlock()
	if err := d.catchUp(ctx, conv, f); err != nil {
		return fmt.Errorf("conversation %q: %w", conv, err)
	}
	return nil
}

// catchUp fetches missing messages from the store. A message that is still absent after all pending
// sends have finished may be reported as lost.
func (d *Device) catchUp(ctx context.Context, conv string, f *conversationState) error {
	f.syncing.Lock()
	defer f.syncing.Unlock()
	if open, err := d.read(ctx, conv, f); !open || err != nil {
		return err
	}
	if f.upto == 0 {
		// Senders record a draft before they allocate its number. Every message numbered so far is
		// therefore either stored or listed by Store.Pending.
		d.mu.Lock()
		upto := max(f.chain.top, f.chain.told)
		d.mu.Unlock()
		pending, err := d.Store.Pending(ctx, conv)
		if err != nil {
			return err
		}
		f.upto, f.awaited = upto, nil
		for _, p := range pending {
			f.awaited = append(f.awaited, p.ID)
		}
	} else if len(f.awaited) > 0 {
		pending, err := d.Store.Pending(ctx, conv)
		if err != nil {
			return err
		}
		f.awaited = slices.DeleteFunc(f.awaited, func(id ID) bool {
			return !slices.ContainsFunc(pending, func(p Draft) bool { return p.ID == id })
		})
	}
	if len(f.awaited) > 0 {
		return nil
	}
	if open, err := d.read(ctx, conv, f); !open || err != nil {
		f.upto = 0
		return err
	}
	d.mu.Lock()
	top := f.chain.top
	d.mu.Unlock()
	gaps, err := d.Numbers.Gaps(ctx, Key(conv))
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, missing := range f.chain.Judge(Evidence{f.upto, top, gaps}) {
		if d.Lost != nil {
			d.Lost(conv, missing)
		}
	}
	f.upto = 0
	return nil
}

func (d *Device) read(ctx context.Context, conv string, f *conversationState) (open bool, err error) {
	d.mu.Lock()
	last := max(f.chain.done, f.chain.top)
	spans := slices.DeleteFunc(f.chain.Open(), func(s Span) bool { return s.From > last })
	d.mu.Unlock()
	for _, span := range append(spans, Span{last + 1, math.MaxInt64}) {
		if err := d.readSpan(ctx, conv, f, span); err != nil {
			return false, err
		}
	}
	// Read the last purged number after the messages, so that a concurrent purge is not mistaken
	// for a loss.
	if store, ok := d.Store.(PurgingStore); ok && d.Behind(conv) > 0 {
		floor, err := store.Floor(ctx, conv)
		if err != nil {
			return false, err
		}
		d.StartAfter(conv, floor)
	}
	return d.Behind(conv) > 0, nil
}

func (d *Device) readSpan(ctx context.Context, conv string, f *conversationState, span Span) error {
	for span.Len() > 0 {
		limit := int(min(span.Len(), pageMax))
		page, err := d.Store.Range(ctx, conv, span.From-1, limit)
		if err != nil {
			return err
		}
		d.mu.Lock()
		for _, m := range page {
			d.add(f, m)
			span.From = m.Seq + 1
		}
		d.mu.Unlock()
		if len(page) < limit {
			break
		}
	}
	return nil
}

// StartAfter skips the messages up to the given number, such as those from before a member joined.
// They are neither read nor reported as missing. With a PurgingStore, purged history is skipped
// automatically.
func (d *Device) StartAfter(conv string, floor int64) {
	f := d.conv(conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	f.chain.StartAfter(floor)
}

// Follow keeps conversations up to date until ctx ends. Counter changes are pushed, so idle
// conversations cause no requests. Failed reads are retried.
func (d *Device) Follow(ctx context.Context, convs ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	news := make(chan struct{}, 1)
	fresh := newStaleConversations(convs)
	watched := make(chan error, 1)
	go func() {
		keys := make([]client.Key, len(convs))
		for i, conv := range convs {
			keys[i] = Key(conv)
		}
		watched <- d.Numbers.WatchKeys(ctx, keys, func(n client.KeyNews) {
			// Only the latest numbers matter, so missed updates are harmless.
			for _, r := range n.Readings {
				fresh.note(r.Key.Text(), r.Current)
			}
			select {
			case news <- struct{}{}:
			default:
			}
		})
		cancel()
	}()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	first := d.Again
	if first == 0 {
		first = defaultAgain
	}
	for pause := first; ; {
		select {
		case <-news:
			pause = first
		case <-timer.C:
			pause = min(2*pause, againMax)
		case <-ctx.Done():
			return <-watched
		}
		for conv, current := range fresh.take() {
			if err := d.syncUpTo(ctx, conv, current); err != nil || d.Behind(conv) > 0 {
				fresh.note(conv, current)
			}
		}
		if fresh.any() {
			timer.Reset(pause)
		}
	}
}

type staleConversations struct {
	mu sync.Mutex
	of map[string]int64
}

func newStaleConversations(convs []string) *staleConversations {
	return &staleConversations{of: make(map[string]int64, len(convs))}
}

func (f *staleConversations) note(conv string, current int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.of[conv] = max(f.of[conv], current)
}

func (f *staleConversations) take() map[string]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := f.of
	f.of = make(map[string]int64, len(all))
	return all
}

func (f *staleConversations) any() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.of) > 0
}

// Behind returns how many messages the device may still have to receive in a conversation. Numbers
// known to have no message are not counted.
func (d *Device) Behind(conv string) (n int64) {
	f := d.conv(conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range f.chain.Open() {
		n += s.Len()
	}
	return n
}

// Done returns the highest n such that each of the conversation's messages 1 to n has arrived or is
// known not to exist.
func (d *Device) Done(conv string) int64 {
	f := d.conv(conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	return f.chain.done
}

// Unread returns the number of messages after the read position.
func (d *Device) Unread(conv string, read int64) int64 {
	f := d.conv(conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	return f.chain.Unread(read)
}

// Blanks returns a conversation's numbers that have no message, with the reasons.
func (d *Device) Blanks(conv string) []Blank {
	f := d.conv(conv)
	d.mu.Lock()
	defer d.mu.Unlock()
	return f.chain.Blanks()
}
