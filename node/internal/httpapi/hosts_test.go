package httpapi_test

import (
	"bytes"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

func TestHostHeaderMustMatchAllowedHostsOrCertificate(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ca := certstest.New(t, "prod")
	c := cluster.StartFor(t, cluster.Options{
		Name: ca.Cluster(), Stores: 1, Allocs: 1, HTTP: "127.0.0.1:0",
		Store: func(s *node.StoreConfig) { s.Certs = ca.Own(s.ID) },
		Alloc: func(a *node.AllocConfig) {
			a.Certs = ca.OwnAt(a.Node, "127.0.0.1", "seq.example.com")
			a.HTTPAllowedHosts = []string{"Seq.Chat", "*.service.consul"}
		},
	})
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: ca.Client(ca.Of("app", time.Hour))}}
	defer web.CloseIdleConnections()
	for host, want := range map[string]int{
		"seq.example.com": 200, "SEQ.example.com.:443": 200, "seq.chat:7180": 200, "a.seq.service.consul": 200,
		"example.com": 403, "a.seq.chat": 403, "myservice.consul": 403, "seq.example.com.other.example": 403,
	} {
		for _, path := range []string{"/v1/current?key=1", "/metrics"} {
			r, _ := http.NewRequest(http.MethodGet, "https://"+c.Endpoints().HTTP+path, nil)
			r.Host = host
			resp, err := web.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			body, _ := io.ReadAll(resp.Body)
			resp.Body.Close()
			if resp.StatusCode != want || want == http.StatusForbidden && !bytes.Contains(body, []byte("http_allowed_hosts")) {
				t.Errorf("%s%s: %d %.200s, want %d", host, path, resp.StatusCode, body, want)
			}
		}
	}
}
