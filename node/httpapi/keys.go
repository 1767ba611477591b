package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/dispatch"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
)

type keyList struct {
	Space string   `json:"space"`
	Key   string   `json:"key"`
	Keys  []string `json:"keys"`
}

type allocRequest struct {
	keyList
	// N is how many numbers to allocate per key. The default is 1.
	N json.Number `json:"n"`
	// RequestID applies to all keys; RequestIDs gives each key its own ID.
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

// results is the response to a request for several keys. The results are in request order, and
// the Failed field counts the errors among them.
type results struct {
	Results []any `json:"results"`
	Failed  int   `json:"failed"`
}

func (x *exchange) bodyKeys(l keyList) ([]string, error) {
	if (l.Key != "") == (len(l.Keys) > 0) {
		return nil, badRequest("want either key or keys")
	}
	if l.Key != "" {
		l.Keys = []string{l.Key}
	}
	return l.Keys, x.SetKeys(l.Space, l.Keys)
}

func (x *exchange) queryKeys() ([]string, error) {
	keys := x.query["key"]
	if len(keys) == 0 {
		return nil, badRequest("no key: want ?key=KEY")
	}
	return keys, x.SetKeys(x.query.Get("space"), keys)
}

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

// run executes the request. For a single-key request it returns that key's result or error, and
// otherwise the list of all results.
func (x *exchange) run(keys []string, single bool, result func(key string, it *dispatch.Item) any) (any, error) {
	if err := x.Run(); err != nil {
		return nil, err
	}
	return x.results(keys, single, func(i int) any { return result(keys[i], &x.Items[i]) })
}

func (x *exchange) results(keys []string, single bool, result func(i int) any) (any, error) {
	if single {
		return result(0), x.Err()
	}
	all := results{Results: make([]any, len(keys))}
	for i, key := range keys {
		if it := &x.Items[i]; it.Err != nil {
			all.Results[i] = failedKey{key, problemOf(it.Err)}
			all.Failed++
		} else {
			all.Results[i] = result(i)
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

// readKeys reads the keys from the query string (GET) or the JSON body (POST). It decodes the JSON
// into body, so list must point to a field of body or to body itself.
func (a *API) readKeys(x *exchange, body any, list *keyList) (keys []string, single bool, err error) {
	if x.r.Method != http.MethodPost {
		keys, err = x.queryKeys()
		return keys, len(keys) == 1, err
	}
	if err := cmp.Or(a.readList(x.r, body), x.checkQuery(body)); err != nil {
		return nil, false, err
	}
	keys, err = x.bodyKeys(*list)
	return keys, list.Key != "", err
}

func (a *API) current(x *exchange) (any, error) {
	var q keyList
	keys, single, err := a.readKeys(x, &q, &q)
	if err != nil {
		return nil, err
	}
	return x.run(keys, single, func(key string, it *dispatch.Item) any {
		return answers.Current{Key: key, Current: int64(it.Value)}
	})
}

type diffRequest struct {
	keyList
	Last numberList `json:"last"`
}

// numberList is a JSON array of numbers, or one number.
type numberList []json.Number

func (l *numberList) UnmarshalJSON(b []byte) error {
	if b[0] != '[' {
		b = slices.Concat([]byte("["), b, []byte("]"))
	}
	return json.Unmarshal(b, (*[]json.Number)(l))
}

func (a *API) diff(x *exchange) (any, error) {
	var q diffRequest
	keys, single, err := a.readKeys(x, &q, &q.keyList)
	if err != nil {
		return nil, err
	}
	if x.r.Method != http.MethodPost {
		for _, text := range x.query["last"] {
			q.Last = append(q.Last, json.Number(text))
		}
	}
	last := make([]uint64, len(q.Last))
	for i, text := range q.Last {
		n, err := strconv.ParseInt(text.String(), 10, 64)
		if err != nil || n < 0 {
			return nil, badRequest("last %.40q: want the last number that the reader has, 0 for none", text)
		}
		last[i] = uint64(n)
	}
	found, err := x.Diff(last)
	if err != nil {
		return nil, err
	}
	return x.results(keys, single, func(i int) any {
		d := found[i]
		return answers.Difference{
			Key: keys[i], Last: int64(last[i]), Current: int64(d.Current), Missing: int64(d.Missing), InHoles: d.InHoles, Ahead: int64(d.Ahead), Unused: d.Unused,
		}
	})
}

func (a *API) gaps(x *exchange) (any, error) {
	var q keyList
	keys, single, err := a.readKeys(x, &q, &q)
	if err != nil {
		return nil, err
	}
	return x.run(keys, single, func(key string, it *dispatch.Item) any {
		found := make([]answers.Gap, len(it.Gaps))
		for i, g := range it.Gaps {
			found[i] = answers.Gap{From: int64(g.From), To: int64(g.To), Cause: g.Cause}
		}
		return answers.Gaps{Key: key, Gaps: found}
	})
}

// route looks up a key's owner in the SDK's route table, which covers all Sets.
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
