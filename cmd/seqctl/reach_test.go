package main

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestUnreachableClusterIsReportedImmediately(t *testing.T) {
	for _, args := range [][]string{{"status"}, {"alloc", "1"}, {"drain", "a1"}, {"watch"}, {"nodes"}} {
		// A command that waited for its timeout would hang the test.
		code, out, errs := ctl("127.0.0.1:1", append(args, "--timeout", "1h")...)
		const want = `error: no server answered at 127.0.0.1:1: start the node ("seqsvr dev" runs one to try out), or name another node with --server` + "\n"
		if code != 1 || out != "" || errs != want {
			t.Errorf("%q: exit %d, %q, %q", args, code, out, errs)
		}
	}
	if _, _, errs := ctl("127.0.0.1:1, 127.0.0.1:2", "status"); !strings.HasPrefix(errs, "error: no server answered at 127.0.0.1:1, 127.0.0.1:2: start") {
		t.Error(errs)
	}
}

func TestServerFlagDefaultsToEnvironment(t *testing.T) {
	t.Setenv(app.ServerVariable, clienttest.Listen(t, 1).Addrs()[0])
	if code, out, errs := ctl("", "current", "1", "--output", "json"); code != 0 || out != "{\"key\":\"1\",\"current\":0}\n" {
		t.Errorf("%d %q %q", code, out, errs)
	}
	if code, _, _ := ctl("127.0.0.1:1", "current", "1"); code != 1 {
		t.Error("the flag does not count more")
	}
}

// silentServer returns the address of a listener that accepts connections but never replies.
func silentServer(t *testing.T) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln.Addr().String()
}

func TestErrorIdentifiesUnresponsiveOrUnreadyServer(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	at := silentServer(t)
	c, err := cluster.Start(cluster.Options{Dir: t.TempDir(), Stores: 1, Allocs: 1, Alloc: func(a *node.AllocConfig) { a.Stores = []string{"127.0.0.1:1"} }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Kill)
	starting := c.Endpoints().RPC
	for _, c := range []struct {
		server, command, says string
		timeout               time.Duration
	}{
		{at, "alloc 1", "error: no seqsvr answered at " + at, time.Second},
		{at, "status", "error: no answer from " + at + " in time: check that this is a node's client port", 300 * time.Millisecond},
		{starting, "alloc 1", "error: the server at " + starting + " does not serve yet: this node has not received the user list", 2 * time.Second},
		{starting, "status", "error: the server at " + starting + " does not serve yet: this node has not received the user list", 2 * time.Second},
		{starting, "watch-keys 1", "error: the server at " + starting + " does not serve yet: this node has not received the user list", 2 * time.Second},
	} {
		if code, out, errs := ctlWithTimeout(c.server, c.timeout, strings.Fields(c.command)...); code != 1 || out != "" || !strings.HasPrefix(errs, c.says) || strings.Count(errs, "\n") != 1 {
			t.Errorf("%s: %d %q %q", c.command, code, out, errs)
		}
	}

	t.Run("an interruption ends a command", func(t *testing.T) {
		for _, c := range []struct{ command, says string }{
			{"alloc 1", "error: interrupted: nothing was done"},
			{"status", "error: interrupted: nothing was changed"},
			{"rebalance", "error: interrupted: nothing was done"}, // It is still listing the Sets.
			{"undrain a1", "error: interrupted: it may or may not have been done: see seqctl status"},
			{"drain a1", "error: interrupted: the drain of a1 continues in the cluster"},
			{"nodes remove-store n1", "error: interrupted: the change may still complete"},
		} {
			ctx, cancel := context.WithCancel(context.Background())
			time.AfterFunc(100*time.Millisecond, cancel)
			code, out, errs := ctlUntil(ctx, starting, strings.Fields(c.command+" --timeout 1h")...)
			if code != 1 || out != "" || !strings.HasPrefix(errs, c.says) {
				t.Errorf("%s: %d %q %q", c.command, code, out, errs)
			}
		}
	})
}

func TestCommandsFindTheWorkingNodeAmongManyHungOnes(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	working := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}).Addrs()[0]
	var hung []string
	for range 30 {
		hung = append(hung, silentServer(t))
	}
	servers := strings.Join(append(hung, working), ",")
	expectOutput(t, servers, "set list", 0, "s1 (directory)")
	expectOutput(t, servers, "space add fresh:name", 0)
	_, err := app.AskOnce(t.Context(), appFor(), append(hung, working), app.DefaultTimeout, (*rpc.AdminConn).SetList, &seqpb.SetListRequest{})
	testenv.Must(t, err)
	expectOutput(t, servers, "undrain a1", 0)
	expectOutput(t, servers, "alloc 1 -o json", 0, `"first":1,`)
	// Only the first node has had the call, so the error must not blame another.
	expectOutput(t, strings.Join(hung, ","), "set retire s2 --yes --timeout 500ms", 1, "no answer from "+hung[0]+" in time")
}

func TestCallGoesOnAfterARedirectToAHungNode(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	redirect := &seqpb.Refusal{Code: seqpb.RefusalCode_REFUSAL_NOT_LEADER, Leader: silentServer(t)}
	s := scripted(t, replies{"Status": {healthy()}, "SetList": {&seqpb.SetListReply{Refusal: redirect}, twoSets()}})
	expectOutput(t, s.addr+",127.0.0.1:1", "set list -o json --timeout 10s", 0, `"name":"s2"`)
}

func TestRedirectToAHungNodeDoesNotUseUpTheTimeOfASingleAttempt(t *testing.T) {
	t.Parallel()
	s := scripted(t, replies{"Status": {healthy()}, "SetList": {twoSets()}})
	a := appFor()
	// A connection to a hung node times out after a second.
	needed := time.Now().Add(time.Second + a.Timeout)
	list := func(c *rpc.AdminConn, ctx context.Context, q *seqpb.SetListRequest) (*seqpb.SetListReply, error) {
		if deadline, _ := ctx.Deadline(); deadline.Before(needed) {
			t.Errorf("the call has %v too little time", needed.Sub(deadline))
		}
		return c.SetList(ctx, q)
	}
	_, err := app.AskOnce(t.Context(), a, []string{s.addr, "127.0.0.1:1"}, a.Timeout, list, &seqpb.SetListRequest{})
	testenv.Must(t, err)
}

func leaderless() *seqpb.StatusReply {
	reply := healthy()
	reply.Sets[0].Stores[0].Role = "candidate"
	return reply
}

// auditable returns the replies of a node that gives the statuses in turn, and has an empty audit log.
func auditable(statuses ...any) replies {
	return replies{"Status": statuses, "Events": {&seqpb.EventsReply{}}}
}

func appFor() *app.App {
	a := app.New(io.Discard, io.Discard)
	a.Timeout = time.Minute
	return a
}

func askAudit(t *testing.T, a *app.App) error {
	_, err := app.Ask(t.Context(), a, app.Question, (*rpc.AdminConn).Events, &seqpb.EventsRequest{})
	return err
}

// wasAsked reports whether a server has received a request of type Q.
func wasAsked[Q any](s *script) bool {
	return slices.ContainsFunc(s.asked(), func(request any) bool {
		_, is := request.(Q)
		return is
	})
}

// A node on a busy machine can miss the half second that a search gives it, and then rightly counts as hung. Tests
// therefore lengthen the patience: a little if they must wait for its end, and otherwise far beyond any delay.
const (
	awaitedPatience = 2 * time.Second
	endlessPatience = time.Minute
)

// patientApp returns an App whose timeout does not reduce the given patience.
func patientApp(t *testing.T, patience time.Duration, servers ...string) *app.App {
	a := app.New(io.Discard, io.Discard)
	a.Server, a.Space, a.Format = strings.Join(servers, ","), "uid", "table"
	a.Timeout, a.Patience = 20*patience, patience
	testenv.Must(t, a.Check())
	return a
}

// The delays make the wrong node the faster one, so a search that goes by speed fails every time.
func TestFirstLiveNodeChoosesTheClusterAndMayFinishAnElection(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, c := range map[string]struct {
		afterAHungNode         bool
		aliveAfter, replyAfter time.Duration
		statuses               []any
		secondCluster          string
		called                 int
	}{
		"no leader":                {statuses: []any{leaderless()}, secondCluster: "id-1", called: 1},
		"an election":              {statuses: []any{leaderless(), leaderless(), healthy()}, secondCluster: "id-1"},
		"an old leader that hangs": {statuses: []any{nil, nil, healthy()}, secondCluster: "id-1"},
		"no leader, other cluster": {statuses: []any{leaderless()}, replyAfter: awaitedPatience + 200*time.Millisecond, secondCluster: "id-2"},
		"a faster node of another": {
			afterAHungNode: true, statuses: []any{healthy()}, aliveAfter: 100 * time.Millisecond, secondCluster: "id-2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := []*script{
				serveScript(t, &script{clusterID: "id-1", aliveAfter: c.aliveAfter, replyAfter: c.replyAfter, replies: auditable(c.statuses...)}),
				serveScript(t, &script{clusterID: c.secondCluster, replies: auditable(healthy())}),
			}
			servers := []string{nodes[0].addr, nodes[1].addr}
			if c.afterAHungNode {
				servers = slices.Insert(servers, 0, silentServer(t))
			}
			a := patientApp(t, awaitedPatience, servers...)
			err := errors.Join(askAudit(t, a), askAudit(t, a)) // A command's later calls must stay at that node.
			if err != nil || !wasAsked[*seqpb.EventsRequest](nodes[c.called]) || wasAsked[*seqpb.EventsRequest](nodes[1-c.called]) {
				t.Errorf("want the call only at node %d; its error is %v", c.called, err)
			}
		})
	}
}

func TestNodeOfTheDirectorySetWaitsForNoElection(t *testing.T) {
	t.Parallel()
	directory := healthy()
	directory.Sets[0].Directory = true
	first, second := scripted(t, auditable(leaderless())), scripted(t, auditable(directory))
	testenv.Must(t, askAudit(t, patientApp(t, endlessPatience, first.addr, second.addr)))
	if requests := len(first.asked()); requests != 1 {
		t.Errorf("the node without a leader has had %d requests", requests)
	}
}

func TestCommandWaitsForAnElectionOnlyOnce(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	first, second := scripted(t, auditable(leaderless())), scripted(t, auditable(healthy()))
	a := patientApp(t, awaitedPatience, first.addr, second.addr)
	probesOfACall := func() int {
		before := len(first.asked())
		testenv.Must(t, askAudit(t, a))
		return len(first.asked()) - before
	}
	if probes := probesOfACall(); probes < 2 {
		t.Errorf("the first call has sent %d probes to the node without a leader", probes)
	}
	if probes := probesOfACall(); probes > 1 {
		t.Errorf("a later call has sent %d probes to the node without a leader", probes)
	}
}

func TestRejectedLoginEndsTheSearch(t *testing.T) {
	t.Parallel()
	denied := status.Refusef(seqpb.Code_CODE_UNAUTHORIZED, "the credentials match no user")
	first, second := serveScript(t, &script{refusal: denied}), scripted(t, replies{"Status": {healthy()}})
	err := askAudit(t, patientApp(t, endlessPatience, first.addr, second.addr))
	if err == nil || !strings.Contains(err.Error(), "match no user") || len(second.asked()) > 0 {
		t.Errorf("the second node has had %d requests: %v", len(second.asked()), err)
	}
}

func TestSlowNodeThatAnswersKeepsTheCallForTheWholeTimeout(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	slow, other := scripted(t, replies{"Status": {healthy()}}), scripted(t, replies{"Status": {healthy()}})
	// The context ends the call, because a short timeout would reduce the patience.
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	a := patientApp(t, endlessPatience, slow.addr, other.addr)
	var reply *seqpb.EventsReply
	err := a.At(t.Context(), ctx, a.Servers, app.Question, rpc.ForwardUnary(&reply, (*rpc.AdminConn).Events, &seqpb.EventsRequest{}))
	if err == nil || !strings.Contains(err.Error(), "no answer from "+slow.addr+" in time") || wasAsked[*seqpb.EventsRequest](other) {
		t.Errorf("the call has left the slow node: %v", err)
	}
}
