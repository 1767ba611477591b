// Package openim numbers the messages of an OpenIM server without importing OpenIM. The Sequences
// type implements OpenIM's database.SeqConversation. It also has the methods of
// cache.SeqConversationCache that need no OpenIM types. It must replace OpenIM's Redis cache, or
// Redis would keep issuing the numbers. README.md shows the setup.
//
// A conversation's min_seq, the first number that readers may see, stays in OpenIM's own database.
// OpenIM may lower that value, and a seqsvr counter never decreases.
package openim

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Sequences issues the sequence numbers of conversations. It is safe for concurrent use.
type Sequences struct {
	client *client.Client
	space  string
	mins   MinSeqs

	mu sync.Mutex
	// used has conversations whose counters are known to be above 0, and so need no seed.
	used map[string]bool
}

// usedMax bounds Sequences.used. A conversation that is not in it costs one more read.
const usedMax = 1 << 17

// MinSeqs is OpenIM's own sequence store. It keeps the lowest readable number of each conversation, and
// supplies the last number of a conversation that seqsvr does not have yet. Use the result of OpenIM's
// redis.NewSeqConversationCacheRedis, so that all OpenIM services see a change. OpenIM's MongoDB
// store also works, but costs one query per read.
type MinSeqs interface {
	GetMaxSeq(ctx context.Context, conversationID string) (int64, error)
	GetMinSeq(ctx context.Context, conversationID string) (int64, error)
	SetMinSeq(ctx context.Context, conversationID string, seq int64) error
}

// New returns a Sequences that allocates from an exact space of names. It refuses other spaces, because
// OpenIM shows the numbers of a gap as unread messages.
func New(c *client.Client, space string, mins MinSeqs) (*Sequences, error) {
	switch found, ok := c.Routes().Space(space); {
	case !ok:
		return nil, fmt.Errorf("the cluster has no space %q: run \"seqctl space add %s --exact\"", space, shell.Quote(space+":name"))
	case found.Kind != terms.KindName:
		return nil, fmt.Errorf("space %q holds uids: want an exact space of names", space)
	case !found.Exact:
		return nil, fmt.Errorf("space %q is not exact, so it can skip numbers: run \"seqctl space set %[1]s --exact\"", space)
	}
	return &Sequences{client: c, space: space, mins: mins, used: map[string]bool{}}, nil
}

// key returns a conversation's counter. Two user IDs of 64 characters make an ID that is too long for
// a name, so it gets the name that seqctl's import and export derive for it.
func (s *Sequences) key(conversationID string) client.Key {
	return client.Name(s.space, string(rediskey.Name([]byte(conversationID))))
}

// retryPause separates the calls of one Malloc. Each call has its own retries and backoff.
var retryPause = backoff.Policy{First: 50 * time.Millisecond, Longest: time.Second}

// Malloc allocates a block of consecutive numbers for a conversation, and returns the number just
// before the block. If it returns n, the block is n+1 to n+size. A size of 0 only reads the
// counter.
//
// OpenIM drops messages that it has acknowledged if this call fails. Malloc therefore waits out any
// outage, and any mistake that an operator can correct, until ctx ends or the client is closed.
func (s *Sequences) Malloc(ctx context.Context, conversationID string, size int64) (int64, error) {
	if size == 0 {
		return s.GetMaxSeq(ctx, conversationID)
	}
	// With a request ID, the SDK can retry after a lost reply without skipping numbers.
	var id [16]byte
	_, _ = rand.Read(id[:])
	for failures := 0; ; failures++ {
		// A distant deadline would do without this loop, but Client.Close would wait for it.
		var r client.Result
		err := s.seedOnce(ctx, conversationID)
		if err == nil {
			r, err = s.client.AllocN(ctx, s.key(conversationID), size, client.WithRequestID(id))
		}
		if err == nil || s.permanent(err) || !notify.Pause(ctx, retryPause.Delay(failures)) {
			return r.Prev, err
		}
		if failures == 0 {
			slog.Warn("messages wait for their numbers", "library", "seqsvr", "conversation", conversationID, "error", err)
		}
	}
}

// permanent reports whether waiting cannot cure an error. An operator can add a missing space again.
func (s *Sequences) permanent(err error) bool {
	_, hasSpace := s.client.Routes().Space(s.space)
	invalid := errors.Is(err, client.ErrInvalidArgument) && hasSpace && !status.IsDroppedSpace(err, s.space)
	return invalid || errors.Is(err, client.ErrExhausted) || errors.Is(err, client.ErrClosed)
}

// seedOnce makes sure that a conversation's counter is not behind OpenIM's own.
func (s *Sequences) seedOnce(ctx context.Context, conversationID string) error {
	s.mu.Lock()
	used := s.used[conversationID]
	s.mu.Unlock()
	if used {
		return nil
	}
	last, err := s.GetMaxSeq(ctx, conversationID)
	if last > 0 {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.used) >= usedMax {
			clear(s.used)
		}
		s.used[conversationID] = true
	}
	return err
}

// seed continues an unused counter from OpenIM's own, and returns its value. A conversation that was not imported would
// otherwise start at 1, and OpenIM overwrites a stored message whose number is issued again.
func (s *Sequences) seed(ctx context.Context, conversationID string) (int64, error) {
	last, err := s.mins.GetMaxSeq(ctx, conversationID)
	if err != nil || last == 0 {
		return 0, err
	}
	results, err := s.client.AdvanceMany(ctx, []client.Target{{Key: s.key(conversationID), To: last, IfNone: true}})
	if err != nil {
		return 0, err
	}
	return results[0].Current, nil
}

// GetMaxSeq returns the last number allocated for a conversation, or 0 if there is none.
func (s *Sequences) GetMaxSeq(ctx context.Context, conversationID string) (int64, error) {
	last, err := s.client.Current(ctx, s.key(conversationID))
	if err == nil && last == 0 {
		return s.seed(ctx, conversationID)
	}
	return last, err
}

// GetMaxSeqs is GetMaxSeq for many conversations in one call.
func (s *Sequences) GetMaxSeqs(ctx context.Context, conversationIDs []string) (map[string]int64, error) {
	keys := make([]client.Key, len(conversationIDs))
	for i, id := range conversationIDs {
		keys[i] = s.key(id)
	}
	readings, err := s.client.CurrentMany(ctx, keys)
	if err != nil {
		return nil, err
	}
	seqs := make(map[string]int64, len(readings))
	for i, r := range readings {
		if r.Current == 0 {
			if r.Current, err = s.seed(ctx, conversationIDs[i]); err != nil {
				return nil, err
			}
		}
		seqs[conversationIDs[i]] = r.Current
	}
	return seqs, nil
}

// SetMaxSeq makes an imported conversation continue after seq. It never lowers a counter: a
// conversation that is already beyond seq is left unchanged, without an error. The numbers up to
// seq count as issued, not as a gap.
func (s *Sequences) SetMaxSeq(ctx context.Context, conversationID string, seq int64) error {
	results, err := s.client.AdvanceMany(ctx, []client.Target{{Key: s.key(conversationID), To: seq, Issued: true}})
	if len(results) == 1 {
		return results[0].Err
	}
	return err
}

// GetMinSeq delegates to MinSeqs.
func (s *Sequences) GetMinSeq(ctx context.Context, conversationID string) (int64, error) {
	return s.mins.GetMinSeq(ctx, conversationID)
}

// SetMinSeq delegates to MinSeqs.
func (s *Sequences) SetMinSeq(ctx context.Context, conversationID string, seq int64) error {
	return s.mins.SetMinSeq(ctx, conversationID, seq)
}

// SetMinSeqs sets min_seq for many conversations, in one batch if the MinSeqs store has a
// SetMinSeqs method. After an error, some values may be set; the call is safe to retry.
func (s *Sequences) SetMinSeqs(ctx context.Context, seqs map[string]int64) error {
	if batch, ok := s.mins.(interface {
		SetMinSeqs(context.Context, map[string]int64) error
	}); ok {
		return batch.SetMinSeqs(ctx, seqs)
	}
	for id, seq := range seqs {
		if err := s.mins.SetMinSeq(ctx, id, seq); err != nil {
			return err
		}
	}
	return nil
}
