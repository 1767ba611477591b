package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/node/answers"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type allocRequest struct {
	batch
	// N is how many numbers to allocate per key. The default is 1. Counts gives each key its own.
	N      json.Number   `json:"n"`
	Counts []json.Number `json:"counts"`
	// RequestID applies to all keys; RequestIDs gives each key its own ID.
	RequestID  idText   `json:"request_id"`
	RequestIDs []idText `json:"request_ids"`
}

type advanceRequest struct {
	batch
	To     json.Number `json:"to"`
	IfNone bool        `json:"if_none"`
	Force  bool        `json:"force"`
}

type advanced struct {
	Key      string `json:"key"`
	Before   int64  `json:"before"`
	Current  int64  `json:"current"`
	Advanced bool   `json:"raised"`
}

func (a *API) alloc(x *exchange) (any, error) {
	var q allocRequest
	if err := a.readBatch(x, &q, &q.batch); err != nil {
		return nil, err
	}
	switch {
	case q.Counts != nil && q.N != "":
		return nil, badRequest("want either n or counts")
	case q.Counts != nil && len(q.Counts) != len(x.keys):
		return nil, badRequest("%d counts for %d keys: give one each", len(q.Counts), len(x.keys))
	}
	n, err := parseCount("n", cmp.Or(q.N, "1"))
	if err != nil {
		return nil, err
	}
	requestID, err := x.requestIDs(&q)
	if err != nil {
		return nil, err
	}
	err = x.setKeys(func(i int, it *dispatch.Item) (err error) {
		it.N = n
		if q.Counts != nil {
			if it.N, err = parseCount("count", q.Counts[i]); err != nil {
				return err
			}
		}
		it.ID, err = requestID(i)
		return err
	})
	if err != nil {
		return nil, err
	}
	return x.run(allocated)
}

func parseCount(field string, text json.Number) (uint32, error) {
	n, err := strconv.ParseUint(text.String(), 10, 32)
	if err != nil {
		return 0, badRequest("%s is %.40s: want an integer from 1 to the server's max_n", field, text)
	}
	return uint32(n), nil
}

func allocated(key string, it *dispatch.Item) answers.Allocated {
	a := answers.Allocated{Key: key, First: int64(it.Before + 1), Count: int64(it.N), Prev: int64(it.Before), Replayed: it.Replayed}
	for _, g := range it.Gaps {
		a.Discontinuity, a.Skipped = true, &answers.Skipped{From: int64(g.From), To: int64(g.To)}
	}
	if it.WindowSinceMs != 0 {
		a.WindowSince = time.UnixMilli(int64(it.WindowSinceMs)).UTC().Format(time.RFC3339Nano)
	}
	return a
}

func (a *API) advance(x *exchange) (any, error) {
	var q advanceRequest
	if err := a.readBatch(x, &q, &q.batch); err != nil {
		return nil, err
	}
	to, err := strconv.ParseUint(q.To.String(), 10, 64)
	if err != nil {
		return nil, badRequest("to is %.40q: want an integer from 0 to %d", q.To, terms.MaxSeq)
	}
	err = x.setKeys(func(_ int, it *dispatch.Item) error {
		it.To, it.IfNone, it.Force = terms.Seq(to), q.IfNone, q.Force
		return nil
	})
	if err != nil {
		return nil, err
	}
	return x.run(func(key string, it *dispatch.Item) advanced {
		return advanced{key, int64(it.Before), int64(it.Value), it.Advanced()}
	})
}

// read serves an operation that has no argument besides its keys.
func (a *API) read[T any](x *exchange, result func(key string, it *dispatch.Item) T) (any, error) {
	var q batch
	if err := a.readBatch(x, &q, &q); err != nil {
		return nil, err
	}
	if err := x.setKeys(noArguments); err != nil {
		return nil, err
	}
	return x.run(result)
}

func (a *API) current(x *exchange) (any, error) {
	return a.read(x, func(key string, it *dispatch.Item) answers.Current {
		return answers.Current{Key: key, Current: int64(it.Value)}
	})
}

type diffRequest struct {
	batch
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
	if err := a.readBatch(x, &q, &q.batch); err != nil {
		return nil, err
	}
	if x.r.Method != http.MethodPost {
		for _, text := range x.query["last"] {
			q.Last = append(q.Last, json.Number(text))
		}
	}
	if len(q.Last) != len(x.keys) {
		return nil, badRequest("%d values of last for %d keys: give one each", len(q.Last), len(x.keys))
	}
	last := make([]int64, len(q.Last))
	err := x.setKeys(func(i int, _ *dispatch.Item) (err error) {
		last[i], err = strconv.ParseInt(q.Last[i].String(), 10, 64)
		if err != nil || last[i] < 0 {
			return badRequest("last %.40q: want the last number that the reader has, 0 for none", q.Last[i])
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	var found []*seqpb.Difference
	if len(x.Items) > 0 {
		accepted := make([]uint64, len(x.Items))
		for item, i := range x.positions {
			accepted[item] = uint64(last[i])
		}
		if found, err = x.Diff(accepted); err != nil {
			return nil, err
		}
	}
	return x.results(func(i, item int) answers.Difference {
		d := found[item]
		return answers.Difference{
			Key: x.keys[i], Last: last[i], Current: int64(d.Current), Missing: int64(d.Missing), InGaps: d.InHoles, Ahead: int64(d.Ahead), Unused: d.Unused,
		}
	})
}

func (a *API) gaps(x *exchange) (any, error) {
	return a.read(x, func(key string, it *dispatch.Item) answers.Gaps {
		found := make([]answers.Gap, len(it.Gaps))
		for i, g := range it.Gaps {
			found[i] = answers.Gap{From: int64(g.From), To: int64(g.To), Cause: g.Cause}
		}
		return answers.Gaps{Key: key, Gaps: found}
	})
}

// route looks up a key's owner in the SDK's route table, which covers all Sets.
func (a *API) route(x *exchange) (any, error) {
	if err := x.readQueryKeys(); err != nil {
		return nil, err
	}
	if err := x.setKeys(noArguments); err != nil {
		return nil, err
	}
	if !x.single {
		return nil, badRequest("%d keys: want one", len(x.keys))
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
	key := client.In(x.Items[0].Space.Name, x.keys[0])
	owner, err := c.Route(ctx, key)
	return answers.OwnerOf(key, owner), err
}
