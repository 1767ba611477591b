package httpd

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMetricsShowTheExpiryOfEachCertificateOnce(t *testing.T) {
	for own, want := range map[*certs.Own]int{nil: 0, certstest.New(t, "prod").Own("a1"): 1} {
		h, err := Handler(Config{Hosts: Hosts{Certs: own}})
		testenv.Must(t, err)
		reply := httptest.NewRecorder()
		h.ServeHTTP(reply, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/metrics", nil))
		for _, name := range []string{"node", "ca"} {
			got := strings.Count(reply.Body.String(), `seqsvr_certificate_expiry_timestamp_seconds{certificate="`+name+`"}`)
			if reply.Code != http.StatusOK || got != want {
				t.Errorf("%s: status %d with %d samples, want %d", name, reply.Code, got, want)
			}
		}
	}
}
