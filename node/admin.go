package node

import (
	"cmp"
	"context"
	"errors"
	"reflect"
	"time"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/leaderconn"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/internal/httpapi"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/control"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
)

const (
	adminTimeout = 30 * time.Second
	// restartTimeout bounds a Restart call. It must be longer than the leader's own timeout for the
	// node to come back.
	restartTimeout = 3 * time.Minute
	// statusTimeout bounds each attempt of an idempotent call, so that an unresponsive store does
	// not use up the caller's deadline.
	statusTimeout = 2 * time.Second
)

// adminForwarder implements an AllocSvr's administration services. It forwards calls to its
// Set's leader, or to the directory's leader if they concern all Sets.
type adminForwarder struct {
	unaryCalls
	node    string
	traffic *httpapi.TrafficRecorder
	slow    *traffic.SlowLog
	leader  func() string
	stores  []string
	conns   rpc.Forwarder
}

func newAdminForwarder(as rpc.Dialer, node string, leader func() string, addrs []string) *adminForwarder {
	f := &adminForwarder{node: node, leader: leader, stores: addrs, conns: leaderconn.New(as.Admin)}
	f.unaryCalls = unaryCalls{admin.NewCalls(f), setadmin.NewCalls(f), control.NewCalls(f)}
	return f
}

type unaryCalls struct {
	*admin.Calls
	*setAdminCalls
	*controlCalls
}

type (
	setAdminCalls = setadmin.Calls
	controlCalls  = control.Calls
)

type (
	args   interface{ GetFirstArgument() any }
	result interface {
		GetResult() any
		SetSuccess(reply any)
	}
)

var (
	setAdminMethods = setadmin.NewServiceInfo().Methods
	controlMethods  = control.NewServiceInfo().Methods
)

func remoteCall(method string, request, response any) rpc.Attempt {
	return func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		service := c.Admin
		if setAdminMethods[method] != nil {
			service = c.SetAdmin
		} else if controlMethods[method] != nil {
			service = c.Control
		}
		// Give each attempt its own reply buffer, because one that timed out may still write to it.
		r := reflect.New(reflect.TypeOf(response).Elem()).Interface().(result)
		if err := service.Call(ctx, method, request, r); err != nil {
			return nil, err
		}
		response.(result).SetSuccess(r.GetResult())
		return r.GetResult().(leaderconn.Reply).GetRefusal(), nil
	}
}

// callStore sends a call to the stores' leader, waiting for an election if necessary. If the leader
// rejects the call, the rejection is part of the reply and the returned error is nil.
func (f *adminForwarder) callStore(ctx context.Context, retry rpc.Retry, attempt rpc.Attempt) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, adminTimeout)
		defer cancel()
	}
	addrs := func() []string {
		if l := f.leader(); l != "" {
			return append([]string{l}, f.stores...)
		}
		return f.stores
	}
	if retry == rpc.Quick {
		attempt = leaderconn.Within(statusTimeout, attempt)
	}
	err := f.conns.Do(ctx, addrs, retry.Safe(), nil, attempt)
	if errors.As(err, new(*leaderconn.NoLeaderError)) {
		return status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "none of the stores %v accepted the call: %v: check that a majority of them is running", f.stores, err)
	} else if leaderconn.RefusalOf(err) != nil {
		return nil
	}
	return err
}

// Call forwards any unary admin RPC to the leader.
func (f *adminForwarder) Call(ctx context.Context, method string, request, response any) error {
	return f.callStore(ctx, rpc.RetryOf(request.(args).GetFirstArgument()), remoteCall(method, request, response))
}

// Status answers requests for traffic samples locally, and forwards all others.
func (f *adminForwarder) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if q.GetTraffic() {
		return &seqpb.StatusReply{Traffic: f.traffic.Samples()}, nil
	}
	return f.unaryCalls.Status(ctx, q)
}

// Top reports this node's busiest keys, spaces and users, and its slow requests.
func (f *adminForwarder) Top(context.Context, *seqpb.TopRequest) (*seqpb.TopReply, error) {
	sampler := f.traffic.Top
	return &seqpb.TopReply{
		Entries: sampler.Estimate(time.Now()), Slow: f.slow.Recent(),
		UsedSpaces: sampler.Spaces.Names(), GeneratorSpaces: sampler.Spaces.Generators(),
	}, nil
}

// recordEvent adds an entry to the audit log.
func (f *adminForwarder) recordEvent(ctx context.Context, e *seqpb.Event) error {
	rep, err := f.RecordEvent(ctx, &seqpb.RecordEventRequest{Event: e})
	if err == nil && leaderconn.Transient(rep.GetRefusal()) {
		return errors.New(rep.Refusal.Message)
	}
	return err
}

// Restart forwards the request to the leader. A request to restart this node is redirected instead,
// because this node would stop before it could relay the reply.
func (f *adminForwarder) Restart(ctx context.Context, q *seqpb.RestartRequest) (*seqpb.RestartReply, error) {
	if q.Node == f.node {
		return &seqpb.RestartReply{Refusal: &seqpb.Refusal{
			Code: seqpb.RefusalCode_REFUSAL_NOT_LEADER, Leader: f.leader(), Message: "a node cannot report on its own restart; send the request to another node or to a store",
		}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return f.unaryCalls.Restart(ctx, q)
}

// Drain streams the leader's progress to the caller. A drain is idempotent, so Drain retries with
// the next leader if the leader is lost before the stream starts.
func (f *adminForwarder) Drain(q *seqpb.DrainRequest, stream seqpb.Admin_DrainServer) error {
	return forwardStream(stream.Context(), f, (*rpc.AdminConn).Drain, q, stream.Send)
}

// Backup streams the leader's backup to the caller.
func (f *adminForwarder) Backup(q *seqpb.BackupRequest, stream seqpb.Admin_BackupServer) error {
	return forwardStream(stream.Context(), f, (*rpc.AdminConn).Backup, q, stream.Send)
}

// forwardStream copies a stream from the leader to send. It retries with another leader until the
// stream has started.
func forwardStream[Q, T any](ctx context.Context, f *adminForwarder, open func(*rpc.AdminConn, context.Context, Q) (*rpc.Watch[T], error), q Q, send func(*T) error) error {
	var begun bool
	var streamErr error
	relay := rpc.ForwardStream(open, q, func(m *T) error {
		if !begun && leaderconn.Transient(any(m).(leaderconn.Reply).GetRefusal()) {
			return nil
		}
		begun = true
		return send(m)
	})
	// Use the caller's context, because the stream must outlive the timeout of a single attempt.
	err := f.callStore(ctx, rpc.RetryOf(q), func(_ context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		r, err := relay(ctx, c)
		if begun {
			streamErr = err
			return nil, nil
		} else if r == nil && err == nil {
			err = errors.New("the leader's stream ended without a reply")
		}
		return r, err
	})
	return cmp.Or(err, streamErr)
}
