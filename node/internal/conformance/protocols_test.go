package conformance

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/frames"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

type call struct {
	user      user
	op, space string
	keys      []string
	arg       uint64
	owner     string
}

// A protocol is a test client for one wire protocol. Each call returns one number per key, normally
// the counter's new value.
type protocol struct {
	name string
	do   func(context.Context, *fixture, call) ([]uint64, error)
}

var protocols = []protocol{{"frames", overFrames}, {"grpc", overGRPC}, {"http", overHTTP}, {"redis", overRedis}}

func (p protocol) offers(op string) bool {
	switch p.name {
	case "redis":
		return op != "gaps" && op != "watch" && op != "diff"
	case "frames":
		return op != "diff"
	}
	return true
}

type seqClient interface {
	Alloc(context.Context, *seqpb.AllocRequest) (*seqpb.AllocReply, error)
	Current(context.Context, *seqpb.CurrentRequest) (*seqpb.CurrentReply, error)
	Advance(context.Context, *seqpb.AdvanceRequest) (*seqpb.AdvanceReply, error)
	Gaps(context.Context, *seqpb.GapsRequest) (*seqpb.GapsReply, error)
}

type keyStream interface {
	Recv() (*seqpb.KeyValues, error)
}

type framesClient struct{ *frames.Client }

func (c framesClient) Alloc(ctx context.Context, q *seqpb.AllocRequest) (*seqpb.AllocReply, error) {
	return finish(ctx, c.StartAlloc, q)
}

func (c framesClient) Current(ctx context.Context, q *seqpb.CurrentRequest) (*seqpb.CurrentReply, error) {
	return finish(ctx, c.StartCurrent, q)
}

func finish[Q, R any](ctx context.Context, start func(time.Time, Q, func(R, error)) *frames.Call, q Q) (rep R, err error) {
	done := make(chan struct{})
	deadline, _ := ctx.Deadline()
	started := start(deadline, q, func(r R, e error) { rep, err = r, e; close(done) })
	defer context.AfterFunc(ctx, started.Cancel)()
	<-done
	return rep, err
}

func overFrames(ctx context.Context, _ *fixture, c call) ([]uint64, error) {
	conn, err := frames.Dial(c.owner, nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	conn.LogIn(c.user.token)
	return overSeq(ctx, c, framesClient{conn}, func(q *seqpb.WatchKeysRequest) (keyStream, error) { return conn.WatchKeys(ctx, q), nil })
}

func overGRPC(ctx context.Context, f *fixture, c call) ([]uint64, error) {
	if c.op == "diff" {
		return diffOverGRPC(ctx, f, c)
	}
	conn, err := rpc.Dialer{Token: c.user.token}.Seq(f.Endpoints().RPC)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return overSeq(ctx, c, conn, func(q *seqpb.WatchKeysRequest) (keyStream, error) { return conn.WatchKeys(ctx, q) })
}

func diffOverGRPC(ctx context.Context, f *fixture, c call) (values []uint64, err error) {
	conn, err := rpc.Dialer{Token: c.user.token}.Sync(f.Endpoints().RPC)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	uids, names := c.splitKeys()
	rep, err := conn.Diff(ctx, &seqpb.DiffRequest{Space: c.space, Uids: uids, Names: names, Last: make([]uint64, len(c.keys))})
	for _, d := range rep.GetDifferences() {
		values = append(values, d.Missing)
	}
	return values, firstFailure(rep.GetFailures(), err)
}

func (c call) splitKeys() (uids []uint64, names []string) {
	for _, key := range c.keys {
		if uid, err := strconv.ParseUint(key, 10, 64); err == nil {
			uids = append(uids, uid)
		} else {
			names = append(names, key)
		}
	}
	return uids, names
}

func firstFailure(failures []*seqpb.Failure, err error) error {
	if len(failures) > 0 {
		return &status.Failure{Code: failures[0].Code, Message: failures[0].Message}
	}
	return err
}

func overSeq(ctx context.Context, c call, conn seqClient, watch func(*seqpb.WatchKeysRequest) (keyStream, error)) ([]uint64, error) {
	uids, names := c.splitKeys()
	values := make([]uint64, len(c.keys))
	switch c.op {
	case "alloc":
		rep, err := conn.Alloc(ctx, &seqpb.AllocRequest{Space: c.space, Uids: uids, Names: names, Counts: slices.Repeat([]uint32{uint32(c.arg)}, len(c.keys))})
		for i, first := range rep.GetFirst() {
			values[i] = first + c.arg - 1
		}
		return values, firstFailure(rep.GetFailures(), err)
	case "current":
		rep, err := conn.Current(ctx, &seqpb.CurrentRequest{Space: c.space, Uids: uids, Names: names})
		return rep.GetCurrent(), firstFailure(rep.GetFailures(), err)
	case "advance":
		rep, err := conn.Advance(ctx, &seqpb.AdvanceRequest{Space: c.space, Uids: uids, Names: names, To: slices.Repeat([]uint64{c.arg}, len(c.keys))})
		return rep.GetCurrent(), firstFailure(rep.GetFailures(), err)
	case "gaps":
		rep, err := conn.Gaps(ctx, &seqpb.GapsRequest{Space: c.space, Uids: uids, Names: names})
		for _, g := range rep.GetGaps() {
			values[g.Index] = g.To
		}
		return values, err
	case "watch":
		stream, err := watch(&seqpb.WatchKeysRequest{Space: c.space, Uids: uids, Names: names})
		if err != nil {
			return nil, err
		}
		return firstValues(stream, values)
	}
	panic("the test cannot send " + c.op + " to the Seq service")
}

// firstValues reads a stream until every key has a value.
func firstValues(stream keyStream, values []uint64) (_ []uint64, err error) {
	for err == nil && slices.Contains(values, 0) {
		var m *seqpb.KeyValues
		m, err = stream.Recv()
		for i, at := range m.GetIndex() {
			values[at] = m.Current[i]
		}
		err = firstFailure(m.GetFailures(), err)
	}
	return values, err
}

type httpBody struct {
	Key, Kind, Detail    string
	Prev, Count, Current uint64
	Gaps                 []struct{ To uint64 }
	Results              []httpBody
	Error                *httpBody
}

func (b *httpBody) collect(keys []string, values []uint64) error {
	if b = cmp.Or(b.Error, b); b.Kind != "" {
		return &status.Failure{Code: seqpb.Code(seqpb.Code_value["CODE_"+strings.ToUpper(b.Kind)]), Message: b.Detail}
	}
	for _, r := range b.Results {
		if err := r.collect(keys, values); err != nil {
			return err
		}
	}
	if i := slices.Index(keys, b.Key); i >= 0 {
		values[i] = cmp.Or(b.Current, b.Prev+b.Count)
		for _, g := range b.Gaps {
			values[i] = g.To
		}
	}
	return nil
}

func overHTTP(ctx context.Context, f *fixture, c call) ([]uint64, error) {
	method, query, body := http.MethodGet, url.Values{"space": {c.space}, "key": c.keys}.Encode(), []byte(nil)
	if arg := map[string]string{"alloc": "n", "advance": "to"}[c.op]; arg != "" || c.op == "diff" || c.op != "watch" && len(c.keys) > 1 {
		fields := map[string]any{"space": c.space, "keys": c.keys}
		if arg != "" {
			fields[arg] = c.arg
		} else if c.op == "diff" {
			fields["last"] = make([]int, len(c.keys))
		}
		if len(c.keys) == 1 {
			fields["key"], fields["keys"] = c.keys[0], nil
		}
		method, query = http.MethodPost, ""
		body, _ = json.Marshal(fields)
	}
	rep, err := f.fetch(ctx, c.user, method, "/v1/"+c.op+"?"+query, body)
	if err != nil {
		return nil, err
	}
	defer rep.Body.Close()
	values, lines := make([]uint64, len(c.keys)), bufio.NewScanner(rep.Body)
	for slices.Contains(values, 0) && lines.Scan() {
		if line := strings.TrimPrefix(lines.Text(), "data: "); strings.HasPrefix(line, "{") {
			var b httpBody
			if err := cmp.Or(json.Unmarshal([]byte(line), &b), b.collect(c.keys, values)); err != nil {
				return nil, err
			}
		}
	}
	return values, lines.Err()
}

func overRedis(ctx context.Context, f *fixture, c call) ([]uint64, error) {
	db := 0
	if c.space == "uid" && c.user.role != access.Open { // SELECT needs a login
		db = 2
	}
	conn := goredis.NewClient(&goredis.Options{DB: db, Addr: f.Endpoints().Redis, Password: c.user.token(), MaxRetries: -1, ReadTimeout: waitTimeout})
	defer conn.Close()
	values := make([]uint64, len(c.keys))
	if c.op == "current" {
		texts, err := conn.MGet(ctx, c.keys...).Result()
		for i, text := range texts {
			values[i], _ = strconv.ParseUint(fmt.Sprint(text), 10, 64)
		}
		return values, redisError(err)
	}
	pipe := conn.Pipeline()
	for _, key := range c.keys {
		pipe.Do(ctx, map[string]string{"alloc": "INCRBY", "advance": "SET"}[c.op], key, c.arg)
	}
	replies, err := pipe.Exec(ctx)
	for i, reply := range replies {
		if values[i], _ = reply.(*goredis.Cmd).Uint64(); reply.(*goredis.Cmd).Val() == "OK" {
			values[i] = c.arg
		}
	}
	return values, redisError(err)
}

func redisError(err error) error {
	for prefix, code := range map[string]seqpb.Code{
		"NOAUTH": unauthorized, "NOPERM": unauthorized, "TRYAGAIN user": busy, "ERR.* exhausted": exhausted,
		"ERR (invalid|value is not|increment)": invalid,
	} {
		if err != nil && regexp.MustCompile("^"+prefix).MatchString(err.Error()) {
			return &status.Failure{Code: code, Message: err.Error()}
		}
	}
	return err
}
