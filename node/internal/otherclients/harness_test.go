// Package otherclients runs Redis client libraries against a cluster whose nodes fail.
package otherclients

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/rpc"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// waitTimeout allows for a machine that is busy with other tests.
const waitTimeout = 90 * time.Second

var must = testenv.Must

func TestMain(m *testing.M) {
	m.Run()
	testenv.RemoveBinaries()
}

// addUser adds the first user, and returns its token once all nodes require a login. A client that
// connects earlier has its AUTH refused, and may go on without a login.
func addUser(t *testing.T, nodes []*cluster.Process) string {
	t.Helper()
	admin, err := rpc.Dialer{}.Admin(nodes[0].RPCAddr)
	must(t, err)
	defer admin.Close()
	token := access.NewToken()
	hash := access.HashToken(token)
	rep, err := admin.UserAdd(t.Context(), &seqpb.UserAddRequest{User: &seqpb.User{Name: "app", Role: "admin", TokenHash: hash[:]}})
	if err != nil || rep.Refusal != nil {
		t.Fatalf("adding a user: %v, %v", rep.GetRefusal(), err)
	}
	for _, node := range nodes {
		conn, err := rpc.Dialer{}.Seq(node.RPCAddr)
		must(t, err)
		testenv.Eventually(t, waitTimeout, "the node to require a login", func() bool {
			_, err := conn.GetRoutes(t.Context(), &seqpb.RoutesRequest{})
			return status.CodeOf(err) == seqpb.Code_CODE_UNAUTHORIZED
		})
		conn.Close()
	}
	return token
}

func startProcesses(t *testing.T) ([]*cluster.Process, string) {
	t.Helper()
	bin := testenv.Binaries(t, "storesvr", "allocsvr")
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	p, err := cluster.StartProcesses(ctx, cluster.ProcessOptions{Bin: bin, Dir: cluster.MemoryDir(t), Allocs: 3, Sections: 16, Redis: true})
	must(t, err)
	t.Cleanup(p.Stop)
	return p.Allocs, addUser(t, p.Allocs)
}

var faults = []struct {
	name         string
	inject, heal func(*cluster.Process) error
}{
	{"frozen", (*cluster.Process).Pause, (*cluster.Process).Resume},
	{"killed", (*cluster.Process).Kill, (*cluster.Process).Start},
}

// run starts a program that is killed when the test ends, and passes each line of its output to the
// callback.
func run(t *testing.T, env []string, printed func(line string), command ...string) {
	t.Helper()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env, cmd.Stdout = append(os.Environ(), env...), child.Lines(printed)
	child.StartFor(t, cmd)
}

func build(t *testing.T, command ...string) {
	t.Helper()
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v\n%s", command, err, out)
	}
}
