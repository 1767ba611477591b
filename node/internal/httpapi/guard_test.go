package httpapi_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/node/internal/httpapi"
)

func TestCrossOriginAndForeignHostRequestsAreRejected(t *testing.T) {
	cfg := configWith(nil)
	cfg.Hosts.Advertised = "seq1.example.com:7180"
	api := httpapi.New(cfg)
	for _, c := range []struct {
		name, method, host, origin, site string
		refused                          bool
	}{
		{"a program", "POST", "127.0.0.1:7180", "", "", false},
		{"the node's own page", "POST", "localhost:7180", "http://localhost:7180", "same-origin", false},
		{"its page by the advertised name", "POST", "seq1.example.com:7180", "http://seq1.example.com:7180", "", false},
		{"a program in Kubernetes", "POST", "seqsvr.chat.svc", "", "", false},
		{"a program by IPv6", "POST", "[::1]:7180", "", "", false},
		{"another site", "POST", "127.0.0.1:7180", "http://evil.example", "cross-site", true},
		{"another site, from an old browser", "POST", "127.0.0.1:7180", "http://evil.example", "", true},
		{"a sandboxed frame", "POST", "127.0.0.1:7180", "null", "", true},
		{"another port of this machine", "POST", "127.0.0.1:7180", "http://127.0.0.1:3000", "same-site", true},
		{"a name that resolves to this node", "POST", "evil.example:7180", "http://evil.example:7180", "same-origin", true},
		{"reading by such a name", "GET", "evil.example:7180", "", "", true},
	} {
		r := httptest.NewRequest(c.method, "http://"+c.host+"/v1/admin/drain", strings.NewReader("{"))
		for header, value := range map[string]string{"Origin": c.origin, "Sec-Fetch-Site": c.site} {
			if value != "" {
				r.Header.Set(header, value)
			}
		}
		w := httptest.NewRecorder()
		api.ServeHTTP(w, r)
		if refused := w.Code == http.StatusForbidden; refused != c.refused {
			t.Errorf("%s: %d %s", c.name, w.Code, w.Body)
		}
		if w.Header().Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s: others may read the answer", c.name)
		}
	}
}

// Framing the console would allow clickjacking.
func TestConsoleCannotBeFramed(t *testing.T) {
	api := httpapi.New(configWith(nil))
	for _, path := range append([]string{"/", "/console/", "/console/nothing", "/v1/nothing", "/openapi.json"}, httpapi.ConsoleFiles()...) {
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
		if !strings.Contains(w.Header().Get("Content-Security-Policy"), "frame-ancestors 'none'") {
			t.Errorf("%s may be in a frame", path)
		}
	}
}

func TestConsoleLoadsNoExternalResources(t *testing.T) {
	api := httpapi.New(configWith(nil))
	size := 0
	for _, path := range append([]string{"/"}, httpapi.ConsoleFiles()...) {
		w := httptest.NewRecorder()
		api.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://127.0.0.1"+path, nil))
		body, _ := io.ReadAll(w.Body)
		size += len(body)
		if w.Code != http.StatusOK {
			t.Errorf("%s: %d", path, w.Code)
		}
		text := strings.ReplaceAll(string(body), "http://www.w3.org/", "") // XML namespace names, which browsers never fetch
		if strings.Contains(text, "http://") || strings.Contains(text, "https://") {
			t.Errorf("%s names another server", path)
		}
		if path == "/" && !strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Error("the page has no policy")
		}
	}
	if size > 300_000 {
		t.Errorf("the page has %d bytes", size)
	}
}
