package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func statusWithHTTP(addrs ...string) *seqpb.StatusReply {
	reply := healthy()
	reply.ClusterId = "1234"
	for _, addr := range addrs {
		reply.Sets[0].Allocs = append(reply.Sets[0].Allocs, &seqpb.AllocStatus{HttpAddr: addr, Addr: strings.Replace(addr, "7180", "7100", 1)})
	}
	return reply
}

func TestUserAddWritesAPrivateEnvironmentFile(t *testing.T) {
	s := scripted(t, replies{"UserAdd": {&seqpb.UserChangeReply{}}, "Status": {statusWithHTTP("b:7180", "", "[::1]:7180", "b:7180")}})
	path := filepath.Join(t.TempDir(), "app.env")
	args := []string{"user", "add", "app", "--role", "allocate", "--env", path}
	code, out, errs := ctl(s.addr, args...)
	text, err := os.ReadFile(path)
	match := regexp.MustCompile(`^SEQ_URLS=http://\[::1\]:7180,http://b:7180\nSEQ_SERVER=10.0.0.3:7100,\[::1\]:7100,b:7100,10.0.0.1:7110,10.0.0.2:7110\nSEQ_TOKEN=(seq_\w+)\nSEQ_CLUSTER_ID=1234\n$`).FindSubmatch(text)
	if code != 0 || err != nil || match == nil || strings.Contains(out+errs, string(match[1])) {
		t.Fatalf("exit %d, %q, %q; the file has %q, %v", code, out, errs, text, err)
	}
	hash := access.HashToken(string(match[1]))
	if added := s.asked()[len(s.asked())-1].(*seqpb.UserAddRequest).User; !bytes.Equal(added.TokenHash, hash[:]) {
		t.Errorf("the user %+v does not have the file's token", added)
	}
	info, err := os.Stat(path)
	testenv.Must(t, err)
	if info.Mode().Perm() != 0o600 {
		t.Errorf("the file has the mode %v", info.Mode())
	}

	code, _, errs = ctl(s.addr, args...)
	if again, _ := os.ReadFile(path); code != 1 || !strings.Contains(errs, "another --env") || !bytes.Equal(again, text) {
		t.Errorf("the second time: exit %d, %q, and the file has %q", code, errs, again)
	}
}

func TestUserAddWithAnImpossibleEnvironmentFileChangesNothing(t *testing.T) {
	s := scripted(t, replies{"Status": {statusWithHTTP("")}})
	dir := t.TempDir()
	for args, want := range map[string]struct {
		code int
		text string
	}{
		"app --env DIR/a":               {1, "no AllocSvr serves HTTP"},
		"app --env DIR/a --out DIR/b":   {2, "not both"},
		"app --env DIR/a --no-token":    {2, "gets no token"},
		access.Anonymous + " --env DIR": {2, "gets no token"},
		"app --env=":                    {2, "--env is empty"},
	} {
		code, _, errs := ctl(s.addr, strings.Fields("user add --role read "+strings.ReplaceAll(args, "DIR", dir))...)
		if files, _ := os.ReadDir(dir); code != want.code || !strings.Contains(errs, want.text) || len(files) > 0 {
			t.Errorf("%s: exit %d, %q, and the files %v", args, code, errs, files)
		}
	}
}

func TestEnvironmentFileCoversEverySetThatAnswers(t *testing.T) {
	first, second := statusWithHTTP("a:7180"), statusWithHTTP("b:7180")
	first.MapVersion, second.Sets[0].Name = 5, "s2"
	list := &seqpb.SetListReply{Sets: []*seqpb.SetSummary{
		{Name: "s1"},
		{Name: "s2", Stores: []string{scripted(t, replies{"Status": {second}}).addr}},
		{Name: "s3", Stores: []string{testenv.FreeAddr(t)}},
	}}
	s := scripted(t, replies{
		"Status": {first}, "SetList": {list}, "SetMoves": {&seqpb.SetMovesReply{}}, "UserAdd": {&seqpb.UserChangeReply{}},
	})
	expectOutput(t, s.addr, "user add app --role read --env "+filepath.Join(t.TempDir(), "app.env"), 0,
		"with these nodes: http://a:7180, http://b:7180.", "lacks some nodes: set s3")
}

func TestEnvironmentFileOutlivesTheAllocSvrs(t *testing.T) {
	status := statusWithHTTP("m1.seq.test:7180", "m2.seq.test:7180", "n1:7180")
	set := status.Sets[0]
	set.Allocs = set.Allocs[len(set.Allocs)-3:]
	set.Allocs[0].Id, set.Allocs[1].Id, set.Allocs[2].Id = "m1@seq.test", "m2@seq.test", "n1"
	set.Stores = []*seqpb.StoreStatus{{Id: "n1", Addr: "n1:7110", Role: "leader"}, {Id: "st2", Addr: "st2:7110"}}
	s := scripted(t, replies{"UserAdd": {&seqpb.UserChangeReply{}}, "Status": {status}})
	path := filepath.Join(t.TempDir(), "app.env")
	expectOutput(t, s.addr, "user add app --role read --env "+path, 0)
	const want = "SEQ_URLS=http://n1:7180,http://seq.test:7180\nSEQ_SERVER=n1:7100,seq.test:7100,st2:7110\n"
	if text, err := os.ReadFile(path); !strings.HasPrefix(string(text), want) {
		t.Errorf("the file has %q, %v", text, err)
	}
}
