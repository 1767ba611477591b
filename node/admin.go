package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/stores"
	"github.com/seqsvr/seqsvr/node/internal/traffic"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
)

const (
	// adminTimeout bounds a call that brings no deadline of its own.
	adminTimeout = 30 * time.Second
	// restartTimeout is more than a leader waits for a node that restarts.
	restartTimeout = 3 * time.Minute
	// adminRetry is the pause before all stores are asked again: an election takes longer.
	adminRetry = 100 * time.Millisecond
	// statusTimeout bounds one store's answer to a question that any store can answer.
	statusTimeout = 2 * time.Second
)

// adminForwarder is an AllocSvr's services Admin and SetAdmin: it passes calls to its
// Set's leader, and those that concern all Sets to the directory's.
type adminForwarder struct {
	*adminCalls
	*setAdminCalls
	node    string
	traffic *traffic.Recorder
	leader  func() string
	stores  []string
	conns   *stores.Conns[*rpc.AdminConn]
}

type (
	adminCalls    = admin.Calls
	setAdminCalls = setadmin.Calls
)

var (
	_ seqpb.Admin    = (*adminForwarder)(nil)
	_ seqpb.SetAdmin = (*adminForwarder)(nil)
)

func newAdminForwarder(as rpc.Dialer, node string, leader func() string, addrs []string) *adminForwarder {
	f := &adminForwarder{node: node, leader: leader, stores: addrs, conns: stores.New(as.Admin)}
	f.adminCalls = admin.NewCalls(atLeader{f, func(c *rpc.AdminConn) caller { return c.Admin }})
	f.setAdminCalls = setadmin.NewCalls(atLeader{f, func(c *rpc.AdminConn) caller { return c.SetAdmin }})
	return f
}

// ask makes a call at the leader, and waits for one while there is none.
func (f *adminForwarder) ask(ctx context.Context, repeatable bool, call func(context.Context, *rpc.AdminConn) (*seqpb.Refusal, error)) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, adminTimeout)
		defer cancel()
	}
	for {
		addrs := f.stores
		if l := f.leader(); l != "" {
			addrs = append([]string{l}, addrs...)
		}
		r, err := f.conns.Call(addrs, repeatable, func(c *rpc.AdminConn) (*seqpb.Refusal, error) {
			if !repeatable {
				return call(ctx, c)
			}
			ctx, cancel := context.WithTimeout(ctx, statusTimeout)
			defer cancel()
			return call(ctx, c)
		})
		if !stores.Passing(r, err, repeatable) {
			return err
		}
		if err == nil {
			err = errors.New(r.Message)
		}
		if !notify.Pause(ctx, adminRetry) {
			return status.Refusef(seqpb.Code_CODE_UNAVAILABLE, "no store of %v took the call: %v: are a majority of them running?", f.stores, err)
		}
	}
}

// atLeader makes the calls of a service that have one reply: each at the leader.
type atLeader struct {
	*adminForwarder
	service func(*rpc.AdminConn) caller
}

type caller interface {
	Call(ctx context.Context, method string, request, response any) error
}

// repeatable are the calls that do no harm when they are carried out twice.
var repeatable = []string{"Status", "Undrain", "SetLease", "CloseSet", "SetList", "SetMoves", "UserList", "CutoverGet", "Events"}

// Call is under the generated calls of both services.
func (f atLeader) Call(ctx context.Context, method string, request, response any) error {
	return f.ask(ctx, slices.Contains(repeatable, method), func(ctx context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		// An attempt that was given up may still be answered, so each has a place of its own for that.
		r := reflect.New(reflect.TypeOf(response).Elem()).Interface().(result)
		if err := f.service(c).Call(ctx, method, request, r); err != nil {
			return nil, err
		}
		response.(result).SetSuccess(r.GetResult())
		return r.GetResult().(refusable).GetRefusal(), nil
	})
}

// result is the generated place for a reply.
type result interface {
	GetResult() any
	SetSuccess(reply any)
}

type refusable interface{ GetRefusal() *seqpb.Refusal }

// Status answers a request for traffic itself, and forwards any other.
func (f *adminForwarder) Status(ctx context.Context, q *seqpb.StatusRequest) (*seqpb.StatusReply, error) {
	if q.GetTraffic() {
		return &seqpb.StatusReply{Traffic: f.traffic.Samples()}, nil
	}
	return f.adminCalls.Status(ctx, q)
}

// Restart sends who asks a node for its own restart to the leader: the node would not be there to answer.
func (f *adminForwarder) Restart(ctx context.Context, q *seqpb.RestartRequest) (*seqpb.RestartReply, error) {
	if q.Node == f.node {
		return &seqpb.RestartReply{Refusal: &seqpb.Refusal{
			Code: seqpb.RefusalCode_REFUSAL_NOT_LEADER, Leader: f.leader(), Message: "a node does not follow its own restart; ask another one, or a store",
		}}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	return f.adminCalls.Restart(ctx, q)
}

// Drain passes the leader's progress on. Asking again for a drain is harmless,
// so it goes on with the next leader when one is lost before it began.
func (f *adminForwarder) Drain(q *seqpb.DrainRequest, stream seqpb.Admin_DrainServer) error {
	return passOn(stream.Context(), f, (*rpc.AdminConn).Drain, q, stream.Send)
}

// Backup passes the leader's on.
func (f *adminForwarder) Backup(q *seqpb.BackupRequest, stream seqpb.Admin_BackupServer) error {
	return passOn(stream.Context(), f, (*rpc.AdminConn).Backup, q, stream.Send)
}

// message is one of a stream that may begin with a refusal.
type message[T any] interface {
	*T
	refusable
}

// passOn sends what a leader's stream says. Another leader is asked as long as none has begun.
func passOn[Q, T any, M message[T]](ctx context.Context, f *adminForwarder, open func(*rpc.AdminConn, context.Context, Q) (*rpc.Watch[T], error), q Q, send func(M) error) error {
	var m *T
	var rest *rpc.Watch[T]
	// The stream lasts longer than the asking, so it has the caller's context.
	err := f.ask(ctx, false, func(_ context.Context, c *rpc.AdminConn) (*seqpb.Refusal, error) {
		w, err := open(c, ctx, q)
		if err != nil {
			return nil, err
		}
		if m, err = w.Recv(); errors.Is(err, io.EOF) {
			err = fmt.Errorf("the leader's stream ended without a reply")
		}
		if err != nil {
			return nil, err
		}
		r := M(m).GetRefusal()
		if stores.Passing(r, nil, false) {
			return r, w.Close()
		}
		rest = w
		return r, nil
	})
	if err != nil {
		return err
	}
	defer rest.Close()
	for {
		if err := send(M(m)); err != nil {
			return err
		}
		if m, err = rest.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}
