// Package openim numbers the messages of an OpenIM server without importing OpenIM. The Sequences
// type implements OpenIM's database.SeqConversation. It also has the methods of
// cache.SeqConversationCache that need no OpenIM types. It must replace OpenIM's Redis cache, or
// Redis would keep issuing the numbers. docs/use/openim.md shows the setup.
//
// A conversation's min_seq, the first number that readers may see, stays in OpenIM's own database.
// OpenIM may lower that value, and a seqsvr counter never decreases.
package openim

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/backoff"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rediskey"
)

// Sequences issues the sequence numbers of conversations. It is safe for concurrent use.
type Sequences struct {
	client *client.Client
	space  string
	mins   MinSeqs
}

// MinSeqs stores the lowest readable number of each conversation. Use the result of OpenIM's
// redis.NewSeqConversationCacheRedis, so that all OpenIM services see a change. OpenIM's MongoDB
// store also works, but costs one query per read.
type MinSeqs interface {
	GetMinSeq(ctx context.Context, conversationID string) (int64, error)
	SetMinSeq(ctx context.Context, conversationID string, seq int64) error
}

// New returns a Sequences that allocates from a space of names, such as "conv".
func New(c *client.Client, space string, mins MinSeqs) *Sequences {
	return &Sequences{client: c, space: space, mins: mins}
}

// key returns a conversation's counter. Two user IDs of 64 characters make an ID that is too long for
// a name, so it gets the name that seqctl's import and export derive for it.
func (s *Sequences) key(conversationID string) client.Key {
	return client.Name(s.space, string(rediskey.Name([]byte(conversationID))))
}

// retryPause separates the calls of one Malloc. Each call has its own retries and backoff.
var retryPause = backoff.Policy{First: 50 * time.Millisecond, Longest: 50 * time.Millisecond}

// Malloc allocates a block of consecutive numbers for a conversation, and returns the number just
// before the block. If it returns n, the block is n+1 to n+size. A size of 0 only reads the
// counter.
//
// OpenIM drops messages that it has acknowledged if this call fails. Malloc therefore waits out any
// outage, until ctx ends or the client is closed.
func (s *Sequences) Malloc(ctx context.Context, conversationID string, size int64) (int64, error) {
	if size == 0 {
		return s.GetMaxSeq(ctx, conversationID)
	}
	// With a request ID, the SDK can retry after a lost reply without skipping numbers.
	var id [16]byte
	_, _ = rand.Read(id[:])
	for {
		// A distant deadline would do without this loop, but Client.Close would wait for it.
		r, err := s.client.AllocN(ctx, s.key(conversationID), size, client.WithRequestID(id))
		if err == nil || permanent(err) || !notify.Pause(ctx, retryPause.Delay(0)) {
			return r.Prev, err
		}
	}
}

// permanent reports whether waiting cannot cure an error.
func permanent(err error) bool {
	return errors.Is(err, client.ErrInvalidArgument) || errors.Is(err, client.ErrExhausted) ||
		errors.Is(err, client.ErrUnauthorized) || errors.Is(err, client.ErrClosed)
}

// GetMaxSeq returns the last number allocated for a conversation, or 0 if there is none.
func (s *Sequences) GetMaxSeq(ctx context.Context, conversationID string) (int64, error) {
	return s.client.Current(ctx, s.key(conversationID))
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
