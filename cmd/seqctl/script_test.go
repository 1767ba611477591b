package main

import (
	"bytes"
	"context"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/admin"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
)

func TestMain(m *testing.M) {
	testenv.MostlyWaits()
	os.Unsetenv(app.ServerVariable)
	exit := goleak.Cleanup(func(code int) {
		testenv.RemoveBinaries()
		os.Exit(code)
	})
	goleak.VerifyTestMain(m, append(testenv.IgnoreKitex(), exit)...)
}

// replies lists the fake server's replies for each method, in order. The last reply repeats. A
// method without replies never answers, and a reply that is an error fails the call. For the Drain
// stream, a reply is a slice of messages, and a nil message makes the stream hang.
type replies map[string][]any

// script is a fake admin server, for replies that are hard to provoke from a real cluster.
type script struct {
	*adminCalls
	*setAdminCalls
	addr string
	ends context.Context
	// clusterID is empty for a server that takes calls for any cluster.
	clusterID string
	// aliveAfter delays the answer to the probe for a live node, and replyAfter all other unary replies.
	aliveAfter, replyAfter time.Duration
	// refusal fails all unary calls, unless it is nil.
	refusal error

	mu       sync.Mutex
	replies  replies
	requests []any
}

type (
	adminCalls    = admin.Calls
	setAdminCalls = setadmin.Calls
)

func scripted(t *testing.T, r replies) *script {
	t.Helper()
	return serveScript(t, &script{replies: r})
}

func serveScript(t *testing.T, s *script) *script {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.addr, s.ends = ln.Addr().String(), t.Context()
	s.adminCalls, s.setAdminCalls = admin.NewCalls(s), setadmin.NewCalls(s)
	server, err := rpc.Serve(ln, rpc.Services{Admin: s, SetAdmin: s}, rpc.Options{Identity: s})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Stop(context.Background()) })
	return s
}

// These methods implement frames.Identity.
func (s *script) ClusterID() string { return s.clusterID }
func (s *script) NodeName() string  { return "" }
func (s *script) Provisional() bool { return false }

func (s *script) asked() []any {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

func (s *script) reply(method string, q any) any {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests = append(s.requests, q)
	r := s.replies[method]
	if len(r) == 0 {
		return nil
	}
	s.replies[method] = r[min(1, len(r)-1):]
	return r[0]
}

// Call handles all unary RPCs.
func (s *script) Call(_ context.Context, method string, args, result any) error {
	if s.refusal != nil {
		return s.refusal
	}
	request := args.(interface{ GetFirstArgument() any }).GetFirstArgument()
	if q, ok := request.(*seqpb.StatusRequest); ok && q.Traffic { // This probe for a live node uses up no reply.
		time.Sleep(s.aliveAfter)
		result.(interface{ SetSuccess(any) }).SetSuccess(&seqpb.StatusReply{})
		return nil
	}
	r := s.reply(method, request)
	time.Sleep(s.replyAfter)
	if r == nil {
		<-s.ends.Done()
		return s.ends.Err()
	}
	if err, fails := r.(error); fails {
		return err
	}
	result.(interface{ SetSuccess(any) }).SetSuccess(r)
	return nil
}

func (s *script) Drain(q *seqpb.DrainRequest, stream seqpb.Admin_DrainServer) error {
	progress, _ := s.reply("Drain", q).([]*seqpb.DrainProgress)
	for _, p := range progress {
		if p == nil {
			<-s.ends.Done()
			return s.ends.Err()
		}
		_ = stream.Send(p)
	}
	return nil
}

func (s *script) Backup(*seqpb.BackupRequest, seqpb.Admin_BackupServer) error { return nil }

func ctl(server string, args ...string) (code int, stdout, stderr string) {
	return ctlUntil(context.Background(), server, args...)
}

// ctlWithTimeout runs a command with --timeout.
func ctlWithTimeout(server string, timeout time.Duration, args ...string) (code int, stdout, stderr string) {
	return ctl(server, append(args, "--timeout", timeout.String())...)
}

func ctlUntil(ctx context.Context, server string, args ...string) (code int, stdout, stderr string) {
	var out, errs bytes.Buffer
	if server != "" {
		args = append([]string{"--server", server}, args...)
	}
	code = runUntil(ctx, args, nil, &out, &errs)
	return code, out.String(), errs.String()
}
