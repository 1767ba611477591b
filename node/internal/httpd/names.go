package httpd

import (
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/certs"
)

// reserved lists the top-level domains that cannot be registered in the public DNS.
var reserved = []string{"localhost", "local", "internal", "svc"}

// Hosts lists the names allowed in a request's Host header. IP addresses and names outside the
// public DNS are always allowed. The check prevents DNS rebinding, in which a web page points its
// own domain at the node to read the responses.
type Hosts struct {
	// Advertised is the node's HOST:PORT.
	Advertised string
	// Allowed lists more host names to accept. A pattern such as *.example.com matches all
	// subdomains.
	Allowed []string
	// Certs, if not nil, also allows the host names in the node's current certificate.
	Certs *certs.Own
}

// HostRemedy is the advice to give a user when Check fails.
const HostRemedy = "add it to http_allowed_hosts or to the node's certificate, or use an IP address"

// Check returns an error unless the request's Host is allowed.
func (h Hosts) Check(r *http.Request) error {
	host := hostname(r.Host)
	_, topLevel, dotted := strings.CutLast(host, ".")
	if !dotted || host == hostname(h.Advertised) || net.ParseIP(host) != nil || slices.Contains(reserved, topLevel) {
		return nil
	}
	for _, allowed := range h.Allowed {
		if allowed = hostname(allowed); host == allowed || strings.HasPrefix(allowed, "*.") && strings.HasSuffix(host, allowed[1:]) {
			return nil
		}
	}
	if h.Certs != nil && h.Certs.Covers(host) {
		return nil
	}
	return fmt.Errorf("host name %q is not allowed", host)
}

func hostname(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		host = strings.Trim(addr, "[]")
	}
	return strings.TrimSuffix(strings.ToLower(host), ".")
}

func (h Hosts) guard(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := h.Check(r); err != nil {
			http.Error(w, err.Error()+": "+HostRemedy, http.StatusForbidden)
			return
		}
		serve(w, r)
	}
}
