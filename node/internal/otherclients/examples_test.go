package otherclients

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/certs/certstest"
	"github.com/seqsvr/seqsvr/internal/rpc"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// examples returns the commands for the HTTP clients that users of 0.4.0 copied into their programs.
func examples(t *testing.T) map[string][]string {
	dir := t.TempDir() + "/"
	for _, name := range []string{"seqsvr.py", "seqsvr.mjs", "Seqsvr.java"} {
		source, err := exec.Command("git", "show", "568ab3ea:client/examples/http/"+name).Output()
		if err != nil {
			t.Skipf("needs release 0.4.0 in the git history: %v", err)
		}
		must(t, os.WriteFile(dir+name, source, 0o600))
	}
	testenv.NeedPrograms(t, "python3", "node", "javac", "java")
	classes := t.TempDir()
	build(t, "javac", "-J-XX:-UsePerfData", "-d", classes, dir+"Seqsvr.java")
	return map[string][]string{
		"python": {"python3", dir + "seqsvr.py"},
		"node":   {"node", dir + "seqsvr.mjs"},
		"java":   {"java", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", classes, "Seqsvr"},
	}
}

// example runs an example client twice: one process allocates on a key, and the other watches
// that key.
type example struct {
	t                  *testing.T
	name               string
	ids                io.Writer
	allocated, watched chan string
}

func startExample(t *testing.T, command, env []string, conversation string) *example {
	e := &example{t: t, name: command[0], allocated: make(chan string, 100), watched: make(chan string, 100)}
	e.ids = run(t, env, func(line string) { e.allocated <- line }, slices.Concat(command, []string{"alloc", conversation})...)
	run(t, env, func(line string) { e.watched <- line }, slices.Concat(command, []string{"watch", conversation})...)
	return e
}

func (e *example) send(id string) {
	_, err := fmt.Fprintln(e.ids, id)
	must(e.t, err)
}

func (e *example) next(lines chan string) int64 {
	e.t.Helper()
	select {
	case line := <-lines:
		n, err := strconv.ParseInt(line, 10, 64)
		must(e.t, err)
		return n
	case <-time.After(waitTimeout):
		e.t.Fatalf("%s printed no number", e.name)
		return 0
	}
}

func (e *example) receive() int64 {
	e.t.Helper()
	n := e.next(e.allocated)
	for e.next(e.watched) < n {
	}
	return n
}

func TestExamplesSurviveNodeFailure(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	commands := examples(t)
	nodes, token := startProcesses(t)
	for i, fault := range faults {
		t.Run(fault.name, func(t *testing.T) {
			env := []string{"SEQ_TOKEN=" + token, "SEQ_URLS=http://" + nodes[i].HTTPAddr + ",http://" + nodes[2].HTTPAddr}
			last := map[*example]int64{}
			for language, command := range commands {
				last[startExample(t, command, env, language+fault.name)] = 0
			}
			round := func(id string) {
				for e := range last {
					e.send(id)
				}
				for e, before := range last {
					if last[e] = e.receive(); last[e] <= before {
						t.Errorf("%s got %d after %d", e.name, last[e], before)
					}
				}
			}
			round("before")
			must(t, fault.inject(nodes[i]))
			round("during")
			must(t, fault.heal(nodes[i]))
			round("after")
		})
	}
}

func TestExampleClientsUseTLSAndDoNotRoundLargeNumbers(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	commands, ca := examples(t), certstest.New(t, "prod")
	c := cluster.StartFor(t, cluster.Options{
		Name: ca.Cluster(), Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0", LeaseTTL: time.Minute, RaftTimeout: time.Second,
		Store: func(s *node.StoreConfig) { s.Certs = ca.Own(s.ID) },
		Alloc: func(a *node.AllocConfig) { a.Certs = ca.Own(a.Node) },
	})
	token := addUser(t, rpc.Dialer{TLS: ca.Client(ca.Of("app", time.Hour))}, c.Endpoints().RPC) + "\n"
	testenv.Eventually(t, waitTimeout, "the AllocSvr to learn of the user", c.Alloc(0).Guard().HasUsers)
	sdk, err := client.Dial(t.Context(), c.Addrs(), client.WithTLS(ca.Client()), client.WithToken(token))
	must(t, err)
	defer sdk.Close()
	caFile := filepath.Join(t.TempDir(), "ca.crt")
	must(t, os.WriteFile(caFile, ca.PEM(), 0o600))
	env := []string{"SEQ_URLS=https://" + c.Endpoints().HTTP, "SEQ_CA=" + caFile, "PYTHONUTF8=1"}

	const start, id = 1 << 53, `订单 "17" \ 😀`
	for language, command := range commands {
		conversation := language + ` "first":1, a&b+c\`
		key := client.Name("conv", conversation)
		_, err := sdk.Advance(t.Context(), key, start)
		must(t, err)
		e := startExample(t, command, append(env, "SEQ_TOKEN="+token), conversation)
		e.send(id)
		e.send(id)
		if first, again := e.receive(), e.next(e.allocated); first != start+1 || again != first {
			t.Errorf("%s got %d and %d, want %d twice", language, first, again, start+1)
		}
		if r, err := sdk.Alloc(t.Context(), key, client.WithRequestIDText(id)); err != nil || !r.Replayed {
			t.Errorf("the SDK's request is not that of %s: %+v, %v", language, r, err)
		}

		stranger := exec.CommandContext(t.Context(), command[0], slices.Concat(command[1:], []string{"alloc", "x"})...)
		stranger.Env, stranger.Stdin = slices.Concat(os.Environ(), env, []string{"SEQ_TOKEN=wrong"}), strings.NewReader("1\n")
		if out, err := stranger.CombinedOutput(); err == nil || !strings.Contains(string(out), "Refused") {
			t.Errorf("%s with a wrong token: %v: %s", language, err, out)
		}
	}
}
