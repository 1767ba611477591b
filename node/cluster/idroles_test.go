package cluster

import (
	"net/http"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestAboveStartsOnlyAnUnusedIDGenerator(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	o := Options{Allocs: 1}
	o.Stores, o.HTTP = 1, "127.0.0.1:0"
	c := start(t, o)
	u := usersOf(t, c.Endpoints().RPC)
	u.token = u.add(&seqpb.User{Name: "boss", Role: "admin"})
	app := u.add(&seqpb.User{Name: "app", Role: "allocate"})
	for i, step := range []struct {
		token, above string
		allowed      bool
	}{{app, "100", true}, {app, "100", true}, {app, "9000", false}, {u.token, "9000", false}, {app, "105", true}} {
		body := strings.NewReader(`{"above":` + step.above + `}`)
		q, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+c.Endpoints().HTTP+"/v1/ids/segment", body)
		must(t, err)
		q.Close = true
		q.Header.Set("Authorization", "Bearer "+step.token)
		rep, err := http.DefaultClient.Do(q)
		must(t, err)
		rep.Body.Close()
		if (rep.StatusCode == http.StatusOK) != step.allowed {
			t.Errorf("step %d: status %d", i, rep.StatusCode)
		}
	}
}
