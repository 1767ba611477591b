package access

import (
	"reflect"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestUserListEncodingMatchesGoldenFile(t *testing.T) {
	g := testenv.OpenGolden(t, "users")
	users := Users{Version: 7, Key: "node key", List: []User{
		{Name: "app", Role: Allocate, Space: "conv", Prefix: "si_", Rate: 5000, Token: TokenHash{1, 2, 3}},
		{Name: "root", Role: Admin},
	}}
	check := func(name string) {
		if got, err := DecodeUsers(g.Check(name, users.Encode(nil))); err != nil || !reflect.DeepEqual(got, users) {
			t.Errorf("%s: decoded %+v, %v", name, got, err)
		}
	}
	check("users")
	users.Cutover = &Cutover{ID: "id", Addr: "redis:6379", User: "user", Password: "password", DB: 3, TLS: true, Pattern: "seq:*", Names: "conv"}
	check("cutover")
	users.Cutover.CA = "certificates"
	check("cutover-ca")
	users.RedisDatabases, users.Logouts, users.Minor = new("0=uid+chat 3=orders"), map[string]int64{"app": 5, "root": 1 << 60}, 2
	check("logouts-cutover")
	users.Cutover, users.RedisDatabases, users.Logouts = nil, new(""), nil
	check("no-databases")
}
