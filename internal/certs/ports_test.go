package certs_test

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
)

func tryHandshake(t *testing.T, server, client *tls.Config) error {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0") // an unbuffered pipe would deadlock when both ends send a TLS alert
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ours, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer ours.Close()
	theirs, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer theirs.Close()
	deadline := time.Now().Add(10 * time.Second)
	_ = ours.SetDeadline(deadline)
	_ = theirs.SetDeadline(deadline)
	done := make(chan error, 1)
	go func() {
		s := tls.Server(theirs, server)
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x"))
		}
		theirs.Close()
		done <- err
	}()
	c := tls.Client(ours, client)
	_, err = io.ReadFull(c, make([]byte, 1)) // the client learns of the server's rejection only when it reads
	ours.Close()
	if serr := <-done; err == nil {
		err = serr
	}
	return err
}

// Test each certificate on both the client and the server side of a connection between nodes.
func TestNodeConnectionsAcceptOnlyNodesOfSameCluster(t *testing.T) {
	ca, foreign := certstest.New(t, "prod"), certstest.New(t, "prod")
	own := ca.Own("a1")
	node := func(a *certs.Authority, valid time.Duration) *certs.PEM {
		pem, err := a.Node("a2", []string{"127.0.0.1"}, valid)
		if err != nil {
			t.Fatal(err)
		}
		return &pem
	}
	user := ca.Of("ann", time.Hour)
	for name, c := range map[string]struct {
		shows *certs.PEM
		ok    bool
	}{
		"a node":             {node(ca.Authority, time.Hour), true},
		"expired":            {node(ca.Authority, -time.Minute), false},
		"foreign authority":  {node(foreign.Authority, time.Hour), false},
		"another cluster's":  {node(ca.For("test"), time.Hour), false},
		"a user's":           {&user, false},
		"nothing to be seen": {nil, false},
	} {
		caller, server := &tls.Config{InsecureSkipVerify: true}, &tls.Config{}
		if c.shows != nil {
			pair, err := tls.X509KeyPair(c.shows.Cert, c.shows.Key)
			if err != nil {
				t.Fatal(err)
			}
			caller.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
			server.Certificates = []tls.Certificate{pair}
		}
		if err := tryHandshake(t, own.ForNodes(), caller); (err == nil) != c.ok {
			t.Errorf("%s, calling: %v", name, err)
		}
		if err := tryHandshake(t, server, own.ToNodes()); (err == nil) != c.ok {
			t.Errorf("%s, called: %v", name, err)
		}
	}
}
