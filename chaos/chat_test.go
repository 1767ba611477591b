package chaos

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	_ "github.com/lib/pq"

	"github.com/seqsvr/seqsvr/chaos/history"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// startParallel starts a cluster. In short mode, which checks no time limits, it also marks the
// test as parallel.
func startParallel(t *testing.T, o cluster.ProcessOptions) *fleet {
	t.Helper()
	if long() == 0 {
		t.Parallel()
	}
	return startProcesses(t, o)
}

// Runs a chat on the message log and PostgreSQL, and a chat traffic trace, while AllocSvrs
// are killed and then three machines are lost.
func TestChatServiceSurvivesOwnerKillsAndMachineLoss(t *testing.T) {
	testenv.Long(t)
	f := startParallel(t, cluster.ProcessOptions{LeaseTTL: productionLease, Stores: 3, Allocs: 3})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	c := newChat(t, f)
	tr := newTraceRun(t, f)
	var running sync.WaitGroup
	running.Go(func() { tr.replay(ctx) })
	running.Go(func() { c.write(ctx) })
	running.Go(func() { c.follow(ctx) })
	for i := range 3 * (1 + 3*long()) {
		node := f.Allocs()[i%3]
		pause(t, 300*time.Millisecond)
		tr.kill(node)
	}
	for i := range 3 {
		node := f.Allocs()[i]
		pause(t, time.Duration(100+5000*long())*time.Millisecond)
		tr.inject(history.Fault{Name: "lose-alloc", Node: node, Losses: 1}, func() {
			must(t, f.Kill(node))
			must(t, f.LoseMemory(node))
			pause(t, f.LeaseTTL()+500*time.Millisecond)
			must(t, f.Start(t.Context(), node))
		})
	}
	tr.hurry()
	c.stop()
	running.Wait()
	c.verify(ctx)
	tr.verify()
}

type chat struct {
	t       *testing.T
	numbers *client.Client
	log     *msglog.Log
	convs   []string
	// end stops the writers, and written is closed once they have stopped.
	end, written chan struct{}

	mu           sync.Mutex
	acknowledged map[string]map[int64]string // the message IDs by conversation and number
	screens      []*chatScreen
}

// chatScreen is what one device shows of one conversation.
type chatScreen struct {
	conv   string
	cursor int64
	shown  []msglog.Message
}

func newChat(t *testing.T, f *fleet) *chat {
	db, err := sql.Open("postgres", servers.PostgreSQL(t, "postgres", "fsync=off"))
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxOpenConns(10)
	db.SetMaxIdleConns(10)
	numbers := dialClient(t, f.p.Addrs()...)
	log, err := msglog.New(db, msglog.Config{Dialect: msglog.PostgreSQL, Numbers: numbers, Space: "conv", Table: "messages", Grace: 200 * time.Millisecond})
	must(t, err)
	_, err = db.Exec(log.Schema())
	must(t, err)
	c := &chat{t: t, numbers: numbers, log: log, end: make(chan struct{}), written: make(chan struct{}), acknowledged: map[string]map[int64]string{}}
	for i := range 12 {
		conv := fmt.Sprintf("chat_%d", i)
		c.convs = append(c.convs, conv)
		c.acknowledged[conv] = map[int64]string{}
		c.screens = append(c.screens, &chatScreen{conv: conv})
	}
	return c
}

func (c *chat) stop() { close(c.end) }

// follow keeps the screens up to date while messages are written.
func (c *chat) follow(ctx context.Context) {
	var following sync.WaitGroup
	for _, s := range c.screens {
		following.Go(func() {
			for c.catchUp(ctx, s) {
				select {
				case <-c.written:
					return
				case <-time.After(100 * time.Millisecond):
				}
			}
		})
	}
	following.Wait()
}

func (c *chat) catchUp(ctx context.Context, s *chatScreen) bool {
	for {
		page, err := c.log.Read(ctx, s.conv, s.cursor, 100)
		if err != nil {
			c.fail(ctx, err)
			return false
		}
		s.cursor, s.shown = page.Cursor, append(s.shown, page.Messages...)
		if len(page.Messages) == 0 {
			return true
		}
	}
}

// fail reports an error, unless the test has already ended.
func (c *chat) fail(ctx context.Context, err error) {
	if ctx.Err() == nil {
		c.t.Error(err)
	}
}

func (c *chat) write(ctx context.Context) {
	const people = 8
	defer close(c.written)
	var writing sync.WaitGroup
	for p := range people {
		writing.Go(func() {
			rng := testenv.Rand(uint64(p), 7)
			for n := 0; ctx.Err() == nil; n++ {
				select {
				case <-c.end:
					return
				case <-time.After(time.Duration(1+rng.IntN(60)) * time.Millisecond):
				}
				conv, id := c.convs[rng.IntN(len(c.convs))], fmt.Sprintf("person%d/%d", p, n)
				if rng.IntN(20) == 0 {
					// Simulate a sender that gives up before it learns the outcome.
					short, cancel := context.WithTimeout(ctx, time.Duration(rng.IntN(2000))*time.Microsecond)
					_, _ = c.log.Append(short, conv, id, []byte(id))
					cancel()
				}
				c.send(ctx, conv, id)
				if rng.IntN(10) < 3 {
					c.send(ctx, conv, id)
				}
			}
		})
	}
	writing.Wait()
}

// send repeats an append until it is acknowledged, as a device does.
func (c *chat) send(ctx context.Context, conv, id string) {
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	receipt, err := c.log.Append(limited, conv, id, []byte(id))
	for err != nil && limited.Err() == nil {
		time.Sleep(20 * time.Millisecond)
		receipt, err = c.log.Append(limited, conv, id, []byte(id))
	}
	if err != nil {
		c.fail(ctx, fmt.Errorf("a message was not sent in a minute: %w", err))
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if other, ok := c.acknowledged[conv][receipt.Seq]; receipt.Err != nil || (ok && other != id) {
		c.t.Errorf("%s: %s got %+v, and that number belongs to %q", conv, id, receipt, other)
	}
	c.acknowledged[conv][receipt.Seq] = id
}

// verify compares the acknowledged messages with the screens, and with the history that a new
// device gets by paging backwards. It first sends a final message to each conversation, so that
// every machine loss is followed by a message.
func (c *chat) verify(ctx context.Context) {
	t := c.t
	stored, gaps := 0, 0
	for _, s := range c.screens {
		c.send(ctx, s.conv, "bye")
		c.catchUp(ctx, s)
		var history []msglog.Message
		page, err := c.log.Tail(ctx, s.conv, 20)
		for err == nil && len(page.Messages) > 0 {
			history = append(page.Messages, history...)
			page, err = c.log.Before(ctx, s.conv, history[0].Seq, 50)
		}
		must(t, err)

		want := c.acknowledged[s.conv]
		numbers := slices.Sorted(maps.Keys(want))
		same := func(m msglog.Message, seq int64) bool {
			return m.Seq == seq && m.ID == want[seq] && string(m.Body) == m.ID
		}
		if !slices.EqualFunc(s.shown, numbers, same) || !slices.EqualFunc(history, numbers, same) {
			t.Errorf("%s: %d messages were acknowledged, but they differ from the %d shown or the %d paged through", s.conv, len(want), len(s.shown), len(history))
		}
		unread, err := c.log.Unread(ctx, map[string]int64{s.conv: 0})
		if err != nil || unread[s.conv] != int64(len(want)) {
			t.Errorf("%s has %d unread, %v; want %d", s.conv, unread[s.conv], err, len(want))
		}
		declared, err := c.numbers.Gaps(ctx, client.Name("conv", s.conv))
		must(t, err)
		stored, gaps = stored+len(want), gaps+len(declared)
	}
	t.Logf("%d messages stored, %d declared gaps", stored, gaps)
	if gaps == 0 {
		t.Error("this test wants gaps from machine losses")
	}
}
