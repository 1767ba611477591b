package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/notify"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestFinishingTokenRotationReportsWhetherOldTokenWasRevoked(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	done := &seqpb.UserChangeReply{}
	s := scripted(t, replies{
		"UserRemove": {done, done, &seqpb.UserChangeReply{Refusal: status.Invalid("the server's reason")}},
		"UserList":   {&seqpb.UserListReply{Users: []*seqpb.User{{Name: "im"}, {Name: "ann"}, {Name: "ann.old-token"}}}},
	})
	golden(t, s.addr, []struct{ args, want string }{
		{"user rotate im --finish", "the former token of im is revoked\n"},
		{"user rotate im --finish --output json", `{"name":"im","revoked":true}` + "\n"},
	})
	for name, want := range map[string]string{"im": "no rotation is pending for im", "bob": `there is no user "bob"`, "ann": "the server's reason"} {
		if code, out, errs := ctl(s.addr, "user", "rotate", name, "--finish"); code != 1 || out != "" || !strings.Contains(errs, want) {
			t.Errorf("%s: exit %d, %q, %q, want %q", name, code, out, errs, want)
		}
	}
}

// checkTokenFile checks that the directory has one file, which is private and holds the token that
// the server was last asked to accept. It returns the file's path.
func checkTokenFile(t *testing.T, s *script, dir string) string {
	t.Helper()
	paths, _ := filepath.Glob(filepath.Join(dir, "*"))
	if len(paths) != 1 {
		t.Fatalf("files: %q", paths)
	}
	q := s.asked()[len(s.asked())-1].(*seqpb.UserAddRequest)
	sent := append(q.User.GetTokenHash(), q.Update.GetUser().GetTokenHash()...)
	token, _ := os.ReadFile(paths[0])
	hash := access.HashToken(string(token))
	info, err := os.Stat(paths[0])
	if err != nil || info.Mode().Perm() != 0o600 || !bytes.Equal(sent, hash[:]) {
		t.Errorf("%s has %q: %v, %v", paths[0], token, info, err)
	}
	return paths[0]
}

func TestTokenFileIsPrivateAndNeverOverwrittenOrLost(t *testing.T) {
	for _, command := range []string{"user add im --role read --output json", "user rotate im --output json", "user rotate im"} {
		dir := t.TempDir()
		file := filepath.Join(dir, "im.token")
		s := scripted(t, replies{"UserAdd": {&seqpb.UserChangeReply{Refusal: status.Invalid("the server's reason")}, &seqpb.UserChangeReply{}}})
		expect := func(out string, wantCode int, want string, requests int) {
			t.Helper()
			code, stdout, errs := ctl(s.addr, append(strings.Fields(command), "--out", out)...)
			if code != wantCode || !strings.Contains(errs, want) || strings.Contains(stdout+errs, "seq_") || len(s.asked()) != requests {
				t.Fatalf("%s --out %s: exit %d after %d requests: %s%s", command, out, code, len(s.asked()), stdout, errs)
			}
		}
		expect("", 2, "--out is empty", 0)
		expect(filepath.Join(dir, "missing", "im.token"), 1, "nothing was changed", 0)
		expect(file, 1, "the server's reason", 1)
		expect(file, 0, file, 2)
		expect(file, 1, "already exists", 2)
		if got := checkTokenFile(t, s, dir); got != file {
			t.Errorf("the token is in %s", got)
		}
	}
}

func TestTokenIsKeptUnderAnotherNameIfTheOutcomeIsUnknown(t *testing.T) {
	s, dir := scripted(t, replies{}), t.TempDir()
	file := filepath.Join(dir, "im.token")
	ctx, interrupt := context.WithCancel(t.Context())
	go func() {
		defer interrupt()
		for len(s.asked()) == 0 && notify.Pause(ctx, time.Millisecond) {
		}
	}()
	code, _, errs := ctlUntil(ctx, s.addr, "user", "rotate", "im", "--out", file, "--timeout", "1m")
	if kept := checkTokenFile(t, s, dir); code != 1 || kept == file || !strings.Contains(errs, kept) {
		t.Errorf("exit %d with %s: %s", code, kept, errs)
	}
}
