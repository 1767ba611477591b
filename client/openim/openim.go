// Package openim numbers the messages of an OpenIM server, without importing it:
// Sequences has the methods of OpenIM's database.SeqConversation, and those of its
// cache.SeqConversationCache that need none of its types. Use it as the latter, in
// place of OpenIM's Redis cache. Beneath that cache Redis would go on giving out the
// numbers. docs/use/openim.md shows the wiring.
//
// The numbers are this cluster's. A conversation's min_seq is none of them: it says
// from where on readers may see messages, and can be set to anything at any time, which
// no counter here allows. So it stays where OpenIM has it, in its own database.
package openim

import (
	"context"
	"crypto/rand"

	"github.com/seqsvr/seqsvr/client"
)

// Sequences are the numbers of conversations. Any number of goroutines may use one.
type Sequences struct {
	client *client.Client
	space  string
	mins   MinSeqs
}

// MinSeqs stores the lowest readable number of each conversation. Pass OpenIM's
// redis.NewSeqConversationCacheRedis: its min_seq cache is shared by all OpenIM services, so a
// change invalidates it everywhere. Its MongoDB store also works, at one query per read.
type MinSeqs interface {
	GetMinSeq(ctx context.Context, conversationID string) (int64, error)
	SetMinSeq(ctx context.Context, conversationID string, seq int64) error
}

// New takes the numbers from a space of names, such as "conv".
func New(c *client.Client, space string, mins MinSeqs) *Sequences {
	return &Sequences{client: c, space: space, mins: mins}
}

// Malloc takes the next size numbers of a conversation, and answers the one before
// them: they are the answer + 1 to the answer + size. A size of 0 takes none, and reads.
func (s *Sequences) Malloc(ctx context.Context, conversationID string, size int64) (int64, error) {
	if size == 0 {
		return s.GetMaxSeq(ctx, conversationID)
	}
	// With an id the SDK can repeat a call whose answer was lost, and leaves no hole.
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	r, err := s.client.AllocN(ctx, client.Name(s.space, conversationID), size, client.WithRequestID(id))
	return r.Prev, err
}

// GetMaxSeq is the last number taken for a conversation; 0 for none yet.
func (s *Sequences) GetMaxSeq(ctx context.Context, conversationID string) (int64, error) {
	return s.client.Current(ctx, client.Name(s.space, conversationID))
}

// GetMaxSeqs is GetMaxSeq of many conversations in one go.
func (s *Sequences) GetMaxSeqs(ctx context.Context, conversationIDs []string) (map[string]int64, error) {
	keys := make([]client.Key, len(conversationIDs))
	for i, id := range conversationIDs {
		keys[i] = client.Name(s.space, id)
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

// SetMaxSeq has a conversation go on after seq, for one that comes from elsewhere. It
// never takes numbers back: one that is further stays where it is, without an error.
// The numbers up to seq count as issued, not as a gap.
func (s *Sequences) SetMaxSeq(ctx context.Context, conversationID string, seq int64) error {
	results, err := s.client.AdvanceMany(ctx, []client.Target{{Key: client.Name(s.space, conversationID), To: seq, Issued: true}})
	if len(results) == 1 {
		return results[0].Err
	}
	return err
}

// GetMinSeq is that of MinSeqs.
func (s *Sequences) GetMinSeq(ctx context.Context, conversationID string) (int64, error) {
	return s.mins.GetMinSeq(ctx, conversationID)
}

// SetMinSeq is that of MinSeqs.
func (s *Sequences) SetMinSeq(ctx context.Context, conversationID string, seq int64) error {
	return s.mins.SetMinSeq(ctx, conversationID, seq)
}

// SetMinSeqs uses the method of that name if MinSeqs has one, and otherwise sets each in turn.
// After an error some are set; it can be repeated.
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
