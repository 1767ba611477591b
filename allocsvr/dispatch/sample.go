package dispatch

import (
	"cmp"
	"math/rand/v2"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// sample offers the request's keys to Metrics.Top. If err is not nil, it failed all of them. A request
// without keys counts once, for its user.
func (r *Request) sample(err error, anyFailed bool) {
	m := r.p.cfg.Metrics
	if m == nil || m.Top == nil {
		return
	}
	for i := range r.Items {
		it := &r.Items[i]
		m.Top.Spaces.Note(it.Space)
		m.Top.Spaces.NoteName(it.Space, it.Name)
		if r.caller.Protocol != Redis && it.Space != nil && it.Space.Kind == terms.KindUID {
			break // Only on the Redis port can one request have keys of two spaces.
		}
	}
	random, n := rand.Uint64(), max(len(r.Items), 1)
	if err == nil && m.Top.Served.Wants(random, n) {
		r.sampleInto(&m.Top.Served, random, nil, false)
	}
	if anyFailed && m.Top.Refused.Wants(random, n) {
		r.sampleInto(&m.Top.Refused, random, err, true)
	}
}

// sampleInto adds either the served or the refused keys to a reservoir.
//
// A forwarded key passes two nodes, and must count once. Only the first knows the user, so the owner
// leaves out the requests of other nodes. Without users it cannot always recognize those, so then the
// first node leaves out the keys that the owner has served.
func (r *Request) sampleInto(into *traffic.Reservoir, random uint64, err error, refused bool) {
	login, hasUsers := r.caller.Login, r.p.cfg.Guard.HasUsers()
	if r.op.routine || r.caller.Observer || hasUsers && login.ProvenNode() {
		return
	}
	user := userOf(login)
	into.Add(random, max(len(r.Items), 1), func(i int) (traffic.Use, bool) {
		if len(r.Items) == 0 {
			return traffic.Use{User: user}, true
		}
		it := &r.Items[i]
		failure := cmp.Or(err, it.Err)
		countedElsewhere := r.redirects(failure) || failure == nil && it.forwarded && !hasUsers
		return traffic.Use{User: user, Space: it.Space, Key: it.Key, Name: it.Name}, refused == (failure != nil) && !countedElsewhere
	})
}

// redirects reports whether an error only sends the SDK to the key's owner.
func (r *Request) redirects(err error) bool {
	if err == nil || r.Forwards() {
		return false
	}
	code := codeOf(err)
	return code == seqpb.Code_CODE_NOT_OWNER || code == seqpb.Code_CODE_STALE_EPOCH
}

// sampleRejection counts a request that was refused before its keys were read.
func (m *Metrics) sampleRejection(op *Operation, login *access.Login) {
	if random := rand.Uint64(); m.Top != nil && !op.routine && m.Top.Refused.Wants(random, 1) {
		m.Top.Refused.Add(random, 1, func(int) (traffic.Use, bool) { return traffic.Use{User: userOf(login)}, true })
	}
}

func userOf(login *access.Login) string { return cmp.Or(login.User(), access.Anonymous) }
