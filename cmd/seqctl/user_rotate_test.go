package main

import (
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestFinishingTokenRotationReportsWhetherOldTokenWasRevoked(t *testing.T) {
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
