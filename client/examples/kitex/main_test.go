//go:build unix

package main

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/cloudwego/kitex/client"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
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
	must(t, run(&out, addr, ""))
	checkOutput(t, out.String(), 1)

	at := client.WithHostPorts(addr)
	idsClient, seqClient, adminClient := ids.MustNewClient("seqsvr", at), seq.MustNewClient("seqsvr", at), setadmin.MustNewClient("seqsvr", at)
	defer runtime.KeepAlive(seqClient) // Kitex closes the streams of a client that is garbage-collected.
	if reply, err := idsClient.New(t.Context(), &seqpb.NewIdsRequest{Kind: "uuid7", Count: 3}); len(reply.GetIds()) != 3 {
		t.Errorf("New: %v, %v", reply, err)
	}
	stream, err := seqClient.WatchKeys(t.Context(), &seqpb.WatchKeysRequest{Uids: []uint64{42}})
	must(t, err)
	if values, err := stream.Recv(); len(values.GetCurrent()) != 1 || values.Current[0] != 1 {
		t.Errorf("WatchKeys: %v, %v", values, err)
	}

	token := access.NewToken()
	hash := access.HashToken(token)
	added, err := adminClient.UserAdd(t.Context(), &seqpb.UserAddRequest{User: &seqpb.User{Name: "admin", Role: "admin", TokenHash: hash[:]}})
	if err != nil || added.Refusal != nil {
		t.Fatalf("UserAdd: %v, %v", added, err)
	}
	testenv.Eventually(t, time.Minute, "the AllocSvr to learn of the user", c.Alloc(0).Guard().HasUsers)
	if err := run(io.Discard, addr, ""); err == nil {
		t.Error("the example ran without a token")
	}
	out.Reset()
	must(t, run(&out, addr, token))
	checkOutput(t, out.String(), 2)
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
	for _, file := range []string{root + "go.mod", root + "go.sum", "main.go"} {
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
	checkOutput(t, command("./app", "-server", startCluster(t).Endpoints().RPC), 1)
}
