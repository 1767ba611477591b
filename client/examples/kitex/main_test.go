//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cloudwego/kitex/client"
	"github.com/cloudwego/kitex/pkg/remote/trans/nphttp2/metadata"

	seqsvr "github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	server "github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/ids"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/seq"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb/setadmin"
)

func startCluster(t *testing.T) *cluster.Cluster {
	t.Helper()
	return cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1, LeaseTTL: 10 * time.Second, RaftTimeout: time.Second})
}

var must = testenv.Must

func checkOutput(t *testing.T, out string, number int) {
	t.Helper()
	if want := fmt.Sprintf(`^sequence number: %d\nsnowflake id: \d+\n$`, number); !regexp.MustCompile(want).MatchString(out) {
		t.Errorf("got %q, want %s", out, want)
	}
}

func TestBundledKitexClientsCanCallCluster(t *testing.T) {
	c := startCluster(t)
	addr := c.Endpoints().RPC
	var out strings.Builder
	must(t, run(&out, mustConnect(t, settings{Servers: []string{addr}})))
	checkOutput(t, out.String(), 1)

	at := client.WithHostPorts(addr)
	idsClient, seqClient := ids.MustNewClient("seqsvr", at), seq.MustNewClient("seqsvr", at)
	defer runtime.KeepAlive(seqClient) // Kitex closes the streams of a client that is garbage-collected.
	if reply, err := idsClient.New(t.Context(), &seqpb.NewIdsRequest{Kind: "uuid7", Count: 3}); len(reply.GetIds()) != 3 {
		t.Errorf("New: %v, %v", reply, err)
	}
	stream, err := seqClient.WatchKeys(t.Context(), &seqpb.WatchKeysRequest{Uids: []uint64{42}})
	must(t, err)
	if values, err := stream.Recv(); len(values.GetCurrent()) != 1 || values.Current[0] != 1 {
		t.Errorf("WatchKeys: %v, %v", values, err)
	}
}

func mustConnect(t *testing.T, s settings) *connection {
	t.Helper()
	c, err := connect(s)
	must(t, err)
	return c
}

func TestExampleOutlastsAMachineLossWithTLSAndAToken(t *testing.T) {
	testenv.Slow(t)
	ca := certstest.New(t, "prod")
	c := cluster.StartFor(t, cluster.Options{
		Name: ca.Cluster(), Stores: 1, Allocs: 2,
		Store: func(s *server.StoreConfig) { s.Certs = ca.Own(s.ID) },
		Alloc: func(a *server.AllocConfig) { a.Certs = ca.Own(a.Node) },
	})
	s := settings{Servers: c.Addrs(), CAFile: ca.Files("client").CA, Token: access.NewToken(), ClusterID: c.Alloc(0).ClusterID()}
	hash := access.HashToken(s.Token)
	secure := ca.Client(ca.Of("admin", time.Hour))
	secure.ServerName = "localhost"
	admin := setadmin.MustNewClient("seqsvr", client.WithHostPorts(s.Servers[0]), client.WithGRPCTLSConfig(secure), client.WithConnectTimeout(time.Minute))
	added, err := admin.UserAdd(t.Context(), &seqpb.UserAddRequest{User: &seqpb.User{Name: "admin", Role: "admin", TokenHash: hash[:]}})
	if err != nil || added.Refusal != nil {
		t.Fatalf("UserAdd: %v, %v", added, err)
	}

	anonymous := s
	anonymous.Token = ""
	if err := run(io.Discard, mustConnect(t, anonymous)); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("without a token, the error is %v; want a refusal that is not retried", err)
	}
	foreign := s
	foreign.ClusterID = strings.Repeat("1", len(s.ClusterID))
	current := func(ctx context.Context, n node) (*seqpb.CurrentReply, error) {
		return n.seq.Current(ctx, &seqpb.CurrentRequest{Uids: []uint64{42}})
	}
	if _, err := retry(testenv.Within(t, time.Second), mustConnect(t, foreign), current); err == nil {
		t.Error("a call for another cluster was served")
	}

	withCallers := metadata.AppendToOutgoingContext(testenv.Within(t, time.Minute), "authorization", "Bearer "+access.NewToken())
	if _, err := retry(withCallers, mustConnect(t, s), current); err != nil {
		t.Errorf("with another token in the context: %v", err)
	}

	// The first address is that of the key's owner, which is then lost.
	sdk, err := seqsvr.Dial(t.Context(), s.Servers, seqsvr.WithCAFile(s.CAFile), seqsvr.WithToken(s.Token))
	must(t, err)
	defer sdk.Close()
	route, err := sdk.Route(t.Context(), seqsvr.UID(42))
	must(t, err)
	owner := slices.Index(s.Servers, route.Addr)
	s.Servers[0], s.Servers[owner] = s.Servers[owner], s.Servers[0]
	conn := mustConnect(t, s)
	var out strings.Builder
	must(t, run(&out, conn))
	checkOutput(t, out.String(), 1)
	c.Alloc(owner).Kill()
	out.Reset()
	must(t, run(&out, conn))
	var number int
	if fmt.Sscanf(out.String(), "sequence number: %d", &number); number <= 1 {
		t.Errorf("after the loss, the example prints %q", &out)
	}
}

func TestExampleWorksWithClientsGeneratedInAnotherModule(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("builds the generator and a program")
	}
	const root = "../../../"
	testenv.NeedGoModules(t, root, "github.com/cloudwego/kitex/tool/cmd/kitex")
	testenv.DependOnSources(t)
	dir := t.TempDir()
	rename := strings.NewReplacer(
		"module github.com/seqsvr/seqsvr", "module example.com/app",
		"github.com/seqsvr/seqsvr/proto/gen/seqpb", "example.com/app/kitex_gen/seqsvr/seqpb",
	)
	for _, file := range []string{root + "go.mod", root + "go.sum", "main.go", "connection.go"} {
		text, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(filepath.Join(dir, filepath.Base(file)), []byte(rename.Replace(string(text))), 0o600))
	}
	command := func(name string, args ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		cmd.Env = append(cmd.Environ(), "GOPROXY=off")
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v\n%s%s", cmd, err, out, &stderr)
		}
		return string(out)
	}
	idl, err := filepath.Abs(root + "proto")
	must(t, err)
	protos, err := filepath.Glob(filepath.Join(idl, "*.proto"))
	must(t, err)
	for _, proto := range protos {
		command("go", "tool", "kitex", "-module", "example.com/app", "-I", idl, proto)
	}
	command("go", "build", "-o", "app", ".")
	t.Setenv("SEQ_SERVER", startCluster(t).Endpoints().RPC)
	checkOutput(t, command("./app"), 1)
}
