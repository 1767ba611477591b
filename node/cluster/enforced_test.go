package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestAChangeOfUsersReturnsOnceEveryNodeEnforcesIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Sets: 2, Stores: 3, Allocs: 2})
	u := usersOf(t, c.Endpoints().RPC)
	expectUsers := func(want int) {
		t.Helper()
		if u.unconfirmed != nil {
			t.Fatalf("%q have not confirmed the change", u.unconfirmed)
		}
		for _, m := range c.stores {
			if got := len(m.node.Guard().Users().List); got != want {
				t.Fatalf("store %s has %d users, want %d", m.id, got, want)
			}
		}
		for _, m := range c.allocs {
			if got := len(m.node.Guard().Users().List); got != want {
				t.Fatalf("AllocSvr %s has %d users, want %d", m.id, got, want)
			}
		}
	}
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	expectUsers(1)
	for range 5 {
		u.add(&seqpb.User{Name: "im", Role: "read"})
		expectUsers(2)
		u.remove("im")
		expectUsers(1)
	}
	// The caller loses its own rights by this change.
	u.add(&seqpb.User{Name: "heir", Role: "admin"})
	u.remove("boss")
	expectUsers(1)
}

func TestAChangeOfUsersSucceedsInTimeWhileASetIsDown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Sets: 2, Stores: 1, Allocs: 1})
	u := usersOf(t, c.Endpoints().RPC)
	c.stores[1].kill()
	rep, err := u.conn.UserAdd(within(t, 8*time.Second), &seqpb.UserAddRequest{User: &seqpb.User{Name: access.Anonymous, Role: "admin"}})
	if err != nil || rep.Refusal != nil || !slices.Equal(rep.Unconfirmed, []string{"set s2"}) {
		t.Errorf("got %v, %v", rep, err)
	}
}

// browse sends a request as a browser does, and returns the status and the cookie that the node sets.
func browse(t *testing.T, addr, route, body string, cookie *http.Cookie, bearer string) (int, *http.Cookie) {
	t.Helper()
	method, path, _ := strings.Cut(route, " ")
	q, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+path, strings.NewReader(body))
	must(t, err)
	if q.Close = true; cookie != nil {
		q.AddCookie(cookie)
	}
	if bearer != "" {
		q.Header.Set("Authorization", "Bearer "+bearer)
	}
	rep, err := http.DefaultClient.Do(q)
	must(t, err)
	defer rep.Body.Close()
	return rep.StatusCode, append(rep.Cookies(), nil)[0]
}

func TestALogoutOutlastsARestartAndALoginDoesToo(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	c := start(t, Options{Sets: 2, Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0"})
	token := usersOf(t, c.Endpoints().RPC).add(&seqpb.User{Name: "boss", Role: "admin"})
	first, second := c.allocs[0].httpAddr, c.allocs[1].httpAddr
	logIn := func() *http.Cookie {
		_, cookie := browse(t, first, "POST /v1/login", fmt.Sprintf(`{"token":%q}`, token), nil, "")
		return cookie
	}
	expect := func(what string, cookie *http.Cookie, bearer string, want int) {
		t.Helper()
		for _, addr := range []string{first, second} {
			if got, _ := browse(t, addr, "GET /metrics", "", cookie, bearer); got != want {
				t.Errorf("%s: status %d at %s, want %d", what, got, addr, want)
			}
		}
	}
	ended := logIn()
	expect("before the logout", ended, "", http.StatusOK)
	if status, deleted := browse(t, second, "POST /v1/logout", "", ended, ""); status != http.StatusOK || deleted.MaxAge >= 0 {
		t.Errorf("the logout gave %d, %v", status, deleted)
	}
	expect("after the logout", ended, "", http.StatusUnauthorized)
	valid := logIn()
	must(t, c.RestartAlloc(0))
	must(t, c.RestartAlloc(1))
	testenv.EventuallySucceeds(t, time.Minute, c.allReady)
	expect("the ended login after a restart", ended, "", http.StatusUnauthorized)
	expect("the later login after a restart", valid, "", http.StatusOK)
	expect("behind a sign-on proxy", valid, "the-proxys-own", http.StatusOK)
	expect("with only the proxy's token", ended, "the-proxys-own", http.StatusUnauthorized)

	c.stores[0].kill()
	if status, deleted := browse(t, second, "POST /v1/logout", "", valid, ""); status != http.StatusServiceUnavailable || deleted.MaxAge >= 0 {
		t.Errorf("without the first Set, the logout gave %d, %v", status, deleted)
	}
}
