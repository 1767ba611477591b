package certs_test

import (
	"crypto/tls"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
)

func TestOpenRejectsCertificatesThatPeersWouldReject(t *testing.T) {
	ca, foreign := certstest.New(t, "prod"), certstest.New(t, "prod")
	good := ca.Files("a1")
	for _, f := range []*string{&good.Cert, &good.Key} {
		if err := os.Rename(*f, *f+".good"); err != nil {
			t.Fatal(err)
		}
		*f += ".good"
	}
	expired, err := ca.Node("a1", nil, -time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		files certs.Files
		says  string
	}{
		"expired":           {ca.Write("old", expired), "expired"},
		"of another node":   {ca.Files("a2"), "seqsvr://prod/node/a2, but this node is seqsvr://prod/node/a1"},
		"another cluster's": {ca.Renamed("test").Files("a1"), "seqsvr://test/node/a1"},
		"a user's":          {ca.Write("alice", ca.Of("a1", time.Hour)), "incompatible key usage"},
		"foreign authority": {certs.Files{Cert: foreign.Files("a1").Cert, Key: foreign.Files("a1").Key, CA: good.CA}, "unknown authority"},
		"another key":       {certs.Files{Cert: good.Cert, Key: ca.Files("a3").Key, CA: good.CA}, "does not match"},
		"missing":           {certs.Files{Cert: good.Cert, Key: "/gone", CA: good.CA}, "/gone"},
		"no PEM":            {certs.Files{Cert: good.Cert, Key: good.Key, CA: good.Key}, "no certificate in PEM"},
	} {
		if _, err := certs.Open(c.files, "prod", "a1", nil); err == nil || !strings.Contains(err.Error(), c.says) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func serial(t *testing.T, own *certs.Own, by *tls.Config) string {
	t.Helper()
	ours, theirs := net.Pipe()
	defer theirs.Close()
	go func() { _ = tls.Server(theirs, own.ForClients()).HandshakeContext(t.Context()) }()
	c, err := certs.Secure(t.Context(), ours, by, "127.0.0.1:1")
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Close()
	return c.(*tls.Conn).ConnectionState().PeerCertificates[0].SerialNumber.String()
}

func TestChangedCertificateFilesApplyToNewConnections(t *testing.T) {
	ca := certstest.New(t, "prod")
	files := ca.Files("a1")
	var told []error
	own, err := certs.Open(files, "prod", "a1", func(err error) { told = append(told, err) })
	if err != nil {
		t.Fatal(err)
	}
	first := serial(t, own, ca.Client())
	ca.Files("a1")
	own.LookAgain()
	second := serial(t, own, ca.Client())
	if second == first {
		t.Error("the new certificate is not in use")
	}
	// Simulate a key file that is only partly replaced.
	if err := os.WriteFile(files.Key, []byte("half"), 0o600); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		own.LookAgain()
		if got := serial(t, own, ca.Client()); got != second {
			t.Error("a certificate without its key is in use")
		}
	}
	if len(told) != 1 || !strings.Contains(told[0].Error(), "stays in use") {
		t.Errorf("told %v, want one problem", told)
	}
	ca.Files("a1")
	own.LookAgain()
	if got := serial(t, own, ca.Client()); got == second {
		t.Error("the files are good again, and not in use")
	}
}
