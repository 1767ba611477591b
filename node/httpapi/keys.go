package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
)

// keyList names the keys in a request body: either Key or Keys.
type keyList struct {
	Space string   `json:"space"`
	Key   string   `json:"key"`
	Keys  []string `json:"keys"`
}

type allocRequest struct {
	keyList
	// N is how many numbers of each key, one by default.
	N json.Number `json:"n"`
	// RequestID is for all keys, and RequestIDs has one for each.
	RequestID  idText   `json:"request_id"`
	RequestIDs []idText `json:"request_ids"`
}

type advanceRequest struct {
	keyList
	To     json.Number `json:"to"`
	IfNone bool        `json:"if_none"`
}

type advanced struct {
	Key     string `json:"key"`
	Before  int64  `json:"before"`
	Current int64  `json:"current"`
	Raised  bool   `json:"raised"`
}

type failedKey struct {
	Key   string   `json:"key"`
	Error *problem `json:"error"`
}

// results answers a request for several keys, in their order. Failed is how many of
// them have an error in place of an answer.
type results struct {
	Results []any `json:"results"`
	Failed  int   `json:"failed"`
}

// bodyKeys sets the request's keys from a body, and returns them as the caller wrote them.
func (x *exchange) bodyKeys(l keyList) ([]string, error) {
	if (l.Key != "") == (len(l.Keys) > 0) {
		return nil, badRequest("want either key or keys")
	}
	if l.Key != "" {
		l.Keys = []string{l.Key}
	}
	return l.Keys, x.SetKeys(l.Space, l.Keys)
}

// queryKeys is bodyKeys for the query string.
func (x *exchange) queryKeys() ([]string, error) {
	keys := x.query["key"]
	if len(keys) == 0 {
		return nil, badRequest("no key: want ?key=KEY")
	}
	return keys, x.SetKeys(x.query.Get("space"), keys)
}

// queryKey is queryKeys for exactly one key.
func (x *exchange) queryKey() (string, error) {
	keys, err := x.queryKeys()
	if err != nil {
		return "", err
	}
	if len(keys) != 1 {
		return "", badRequest("%d keys: want one", len(keys))
	}
	return keys[0], nil
}

// run runs the request. It returns the only key's result or error if single is set, and else results.
func (x *exchange) run(keys []string, single bool, result func(key string, it *dispatch.Item) any) (any, error) {
	if err := x.Run(); err != nil {
		return nil, err
	}
	if single {
		return result(keys[0], &x.Items[0]), x.Err()
	}
	all := results{Results: make([]any, len(keys))}
	for i, key := range keys {
		if it := &x.Items[i]; it.Err != nil {
			all.Results[i] = failedKey{key, problemOf(it.Err)}
			all.Failed++
		} else {
			all.Results[i] = result(key, it)
		}
	}
	return all, nil
}

func (a *API) alloc(x *exchange) (any, error) {
	q := allocRequest{N: "1"}
	if err := cmp.Or(a.readList(x.r, &q), x.checkQuery(&q)); err != nil {
		return nil, err
	}
	n, err := strconv.ParseUint(q.N.String(), 10, 32)
	if err != nil {
		return nil, badRequest("n is %.40s: want an integer from 1 to the server's limit", q.N)
	}
	keys, err := x.bodyKeys(q.keyList)
	if err != nil {
		return nil, err
	}
	for i := range x.Items {
		x.Items[i].N = uint32(n)
	}
	if err := x.setRequestIDs(&q); err != nil {
		return nil, err
	}
	return x.run(keys, q.Key != "", allocated)
}

func allocated(key string, it *dispatch.Item) any {
	a := &answers.Allocated{Key: key, First: int64(it.Before + 1), Count: int64(it.N), Prev: int64(it.Before), Replayed: it.Replayed}
	for _, g := range it.Gaps {
		a.Discontinuity, a.Hole = true, &answers.Hole{From: int64(g.From), To: int64(g.To)}
	}
	if it.WindowSinceMs != 0 {
		a.WindowSince = time.UnixMilli(int64(it.WindowSinceMs)).UTC().Format(time.RFC3339Nano)
	}
	return a
}

func (a *API) advance(x *exchange) (any, error) {
	var q advanceRequest
	if err := cmp.Or(a.readList(x.r, &q), x.checkQuery(&q)); err != nil {
		return nil, err
	}
	to, err := strconv.ParseUint(q.To.String(), 10, 64)
	if err != nil {
		return nil, badRequest("to is %.40q: want an integer from 0 to %d", q.To, terms.MaxSeq)
	}
	keys, err := x.bodyKeys(q.keyList)
	if err != nil {
		return nil, err
	}
	for i := range x.Items {
		x.Items[i].To, x.Items[i].IfNone = terms.Seq(to), q.IfNone
	}
	return x.run(keys, q.Key != "", func(key string, it *dispatch.Item) any {
		return advanced{key, int64(it.Before), int64(it.Value), it.Raised()}
	})
}

func current(x *exchange) (any, error) {
	keys, err := x.queryKeys()
	if err != nil {
		return nil, err
	}
	return x.run(keys, len(keys) == 1, func(key string, it *dispatch.Item) any {
		return answers.Current{Key: key, Current: int64(it.Value)}
	})
}

func diff(x *exchange) (any, error) {
	key, err := x.queryKey()
	if err != nil {
		return nil, err
	}
	last, err := strconv.ParseInt(x.query.Get("last"), 10, 64)
	if err != nil || last < 0 {
		return nil, badRequest("last %q: want the last number that the reader has, 0 for none", x.query.Get("last"))
	}
	value, inGaps, err := x.Diff(terms.Seq(last))
	now := int64(value)
	unused := value > 0 && !x.Items[0].Presence.Exists(value)
	return answers.Difference{Key: key, Last: last, Current: now, Missing: max(0, now-last), InHoles: inGaps, Ahead: max(0, last-now), Unused: unused}, err
}

func gaps(x *exchange) (any, error) {
	key, err := x.queryKey()
	if err != nil {
		return nil, err
	}
	return x.run([]string{key}, true, func(key string, it *dispatch.Item) any {
		found := make([]answers.Gap, len(it.Gaps))
		for i, g := range it.Gaps {
			found[i] = answers.Gap{From: int64(g.From), To: int64(g.To), Cause: g.Cause}
		}
		return answers.Gaps{Key: key, Gaps: found}
	})
}

// route answers from the SDK's routing table, which covers all Sets.
func (a *API) route(x *exchange) (any, error) {
	text, err := x.queryKey()
	if err != nil {
		return nil, err
	}
	if err := x.Admit(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(x.Context(), x.Timeout)
	defer cancel()
	c, err := a.cfg.Client(ctx)
	if err != nil {
		return nil, err
	}
	key := client.In(x.Items[0].Space.Name, text)
	owner, err := c.Route(ctx, key)
	return answers.OwnerOf(key, owner), err
}
