// Package certstest makes certificates for tests.
package certstest

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Authority is a test cluster's CA, with its files in a temporary directory.
type Authority struct {
	*certs.Authority
	t   testing.TB
	dir string
}

// New creates a CA that is valid for an hour.
func New(t testing.TB, cluster string) *Authority {
	t.Helper()
	return NewValidFor(t, cluster, time.Hour)
}

// NewValidFor makes a CA with the given lifetime.
func NewValidFor(t testing.TB, cluster string, valid time.Duration) *Authority {
	t.Helper()
	pem, err := certs.NewAuthority(cluster, valid)
	testenv.Must(t, err)
	a := &Authority{t: t, dir: t.TempDir()}
	f := a.Write("ca", pem)
	a.Authority, err = certs.OpenAuthority(f.Cert, f.Key)
	testenv.Must(t, err)
	return a
}

// Write saves a certificate and its key under name, overwriting any earlier files.
func (a *Authority) Write(name string, pem certs.PEM) certs.Files {
	a.t.Helper()
	at := filepath.Join(a.dir, name)
	f := certs.Files{Cert: at + ".crt", Key: at + ".key", CA: filepath.Join(a.dir, "ca.crt")}
	for path, b := range map[string][]byte{f.Cert: pem.Cert, f.Key: pem.Key} {
		testenv.Must(a.t, os.WriteFile(path, b, 0o600))
	}
	return f
}

// Renamed returns the same CA, issuing certificates for another cluster name.
func (a *Authority) Renamed(cluster string) *Authority {
	other := *a
	other.Authority = a.For(cluster)
	return &other
}

// Files issues a node certificate for localhost, and returns its file names.
func (a *Authority) Files(node string) certs.Files { return a.filesAt(node, "127.0.0.1", "localhost") }

func (a *Authority) filesAt(node string, hosts ...string) certs.Files {
	a.t.Helper()
	pem, err := a.Node(node, hosts, time.Hour)
	testenv.Must(a.t, err)
	return a.Write(node, pem)
}

// Own issues a node certificate for localhost, and returns it loaded as a certs.Own.
func (a *Authority) Own(node string) *certs.Own { return a.OwnAt(node, "127.0.0.1", "localhost") }

// OwnAt is like Own, for a node that is reached at the given hosts.
func (a *Authority) OwnAt(node string, hosts ...string) *certs.Own {
	a.t.Helper()
	o, err := certs.Open(a.filesAt(node, hosts...), a.Cluster(), node, nil)
	testenv.Must(a.t, err)
	return o
}

// PEM returns the CA's certificate.
func (a *Authority) PEM() []byte {
	a.t.Helper()
	b, err := os.ReadFile(filepath.Join(a.dir, "ca.crt"))
	testenv.Must(a.t, err)
	return b
}

// Trust replaces the CA certificates that the test's nodes trust.
func (a *Authority) Trust(pem []byte) {
	a.t.Helper()
	testenv.Must(a.t, os.WriteFile(filepath.Join(a.dir, "ca.crt"), pem, 0o600))
}

// Client returns a TLS configuration that trusts the CA, and presents the given client certificate,
// if any.
func (a *Authority) Client(show ...certs.PEM) *tls.Config {
	a.t.Helper()
	roots, err := certs.Roots(filepath.Join(a.dir, "ca.crt"))
	testenv.Must(a.t, err)
	c := &tls.Config{RootCAs: roots}
	for _, pem := range show {
		pair, err := tls.X509KeyPair(pem.Cert, pem.Key)
		testenv.Must(a.t, err)
		// Always send the certificate, even if the server does not trust its CA.
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return c
}

// Of issues a certificate for a user. If the lifetime is negative, the certificate has already
// expired.
func (a *Authority) Of(user string, valid time.Duration) certs.PEM {
	a.t.Helper()
	pem, err := a.User(user, valid)
	testenv.Must(a.t, err)
	return pem
}
