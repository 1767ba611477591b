package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/security"
	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestUserAddPrintsTokenAndSendsOnlyItsHash(t *testing.T) {
	s := scripted(t, replies{"UserAdd": {&seqpb.UserChangeReply{}}, "UserRemove": {&seqpb.UserChangeReply{}}, "UserList": {&seqpb.UserListReply{Users: []*seqpb.User{
		{Name: "im", Role: "allocate", Space: "conv", Prefix: "im:", Rate: 50, HasToken: true}, {Name: "ann", Role: "admin", HasToken: true},
		{Name: "anonymous", Role: "read"}, {Name: "cert", Role: "read"},
	}}}})
	added := func() *seqpb.User { return s.asked()[len(s.asked())-1].(*seqpb.UserAddRequest).User }
	code, out, errs := ctl(s.addr, strings.Fields("user add im --role allocate --space conv --prefix im: --rate 50")...)
	token := strings.TrimSuffix(out, "\n")
	if code != 0 || !strings.HasPrefix(token, "seq_") || strings.Contains(errs, token) {
		t.Fatalf("exit %d, %q, %q", code, out, errs)
	}
	hash := access.HashToken(token)
	if u := added(); !bytes.Equal(u.TokenHash, hash[:]) || u.Name != "im" || u.Role != "allocate" || u.Space != "conv" || u.Prefix != "im:" || u.Rate != 50 {
		t.Errorf("sent %+v", u)
	}
	code, out, _ = ctl(s.addr, strings.Fields("user add ann --role admin --output json")...)
	var j security.UserJSON
	if err := json.Unmarshal([]byte(out), &j); code != 0 || err != nil || j.Token == "" || j.Token == token || added().Space != "" {
		t.Errorf("exit %d, %q: %+v", code, out, added())
	}
	for _, args := range []string{"user add anonymous --role read", "user add cert --role read --no-token"} {
		if code, out, _ := ctl(s.addr, strings.Fields(args)...); code != 0 || out != "" || len(added().TokenHash) != 0 {
			t.Errorf("seqctl %s: exit %d, %q", args, code, out)
		}
	}
	if code, _, _ := ctl(s.addr, strings.Fields("--space chat user add app --role read --space uid")...); code != 0 || added().Space != "chat,uid" {
		t.Errorf("two spaces: exit %d, sent %+v", code, added())
	}
	code, _, _ = ctl(s.addr, strings.Fields("user update app --space conv --space uid")...)
	if q := s.asked()[len(s.asked())-1].(*seqpb.UserAddRequest).Update; code != 0 || q.GetUser().GetSpace() != "conv,uid" {
		t.Errorf("an update to two spaces: exit %d, sent %+v", code, q)
	}
	golden(t, s.addr, []struct{ args, want string }{
		{"user list", `USER       ROLE      SPACE  PREFIX  RATE/S  LOGIN
im         allocate  conv   im:         50  token
ann        admin                            token
anonymous  read                             none
cert       read                             certificate
`},
		{"user remove im", ""},
	})
	if q, _ := s.asked()[len(s.asked())-1].(*seqpb.UserRemoveRequest); q.GetName() != "im" {
		t.Errorf("asked %+v", s.asked())
	}
	if code, _, errs := ctl(s.addr, "user", "add", "x", "--role", "god"); code != 2 || !strings.Contains(errs, "want read, allocate, operate or admin") {
		t.Errorf("a role that is none: exit %d, %q", code, errs)
	}
}
