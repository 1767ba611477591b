package client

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

// connectTo makes one TLS connection to a node, and returns the user that the node sees.
func connectTo(t *testing.T, node *certs.Own, o *options) (user string, err error) {
	t.Helper()
	ln, err := tls.Listen("tcp", "127.0.0.1:0", node.ForClients())
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	seen := make(chan string, 1)
	go func() {
		defer close(seen)
		conn, err := ln.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		if conn.(*tls.Conn).Handshake() == nil {
			seen <- certs.Caller(conn).User
		}
	}()
	raw, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	_, err = o.frames.secure(raw, "unnamed:1")
	return <-seen, err
}

func TestTLSFilesAreFollowedThroughACARotation(t *testing.T) {
	old, next := certstest.New(t, "c"), certstest.New(t, "c")
	oldNode, nextNode := old.Own("n1"), next.Own("n1")
	files := old.Write("app", old.Of("ann", time.Hour))
	o := defaults()
	for _, option := range []Option{WithCAFile(files.CA), WithTLS(&tls.Config{ServerName: "localhost"}), WithCertFiles(files.Cert, files.Key)} {
		option(&o)
	}
	expectLogin := func(node *certs.Own, want string) {
		t.Helper()
		if user, err := connectTo(t, node, &o); err != nil || user != want {
			t.Fatalf("logged in as %q, want %q: %v", user, want, err)
		}
	}
	expectLogin(oldNode, "ann")
	if _, err := connectTo(t, nextNode, &o); err == nil {
		t.Error("the new CA is trusted before it is in the file")
	}

	old.Trust(next.PEM())
	old.Write("app", next.Of("bob", time.Hour))
	expectLogin(nextNode, "bob")
	if _, err := connectTo(t, oldNode, &o); err == nil {
		t.Error("the old CA is still trusted")
	}

	// Files that are being copied do not interrupt the client.
	old.Trust(nil)
	if err := os.Remove(files.Key); err != nil {
		t.Fatal(err)
	}
	expectLogin(nextNode, "bob")
	for want, option := range map[string]Option{files.CA: WithCAFile(files.CA), files.Key: WithCertFiles(files.Cert, files.Key)} {
		if _, err := Dial(t.Context(), []string{"127.0.0.1:1"}, option); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Dial with the unusable %s: %v", want, err)
		}
	}
}
