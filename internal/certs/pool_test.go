package certs_test

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestPoolCertificateIsForItsMembersOnly(t *testing.T) {
	files := certstest.New(t, "prod").Files("*@seq.test")
	for node, allowed := range map[string]bool{"m1@seq.test": true, "m2@seq.test": true, "m1@other.test": false, "seq.test": false, "m1": false} {
		if _, err := certs.Open(files, "prod", node, nil); (err == nil) != allowed {
			t.Errorf("%s: %v", node, err)
		}
	}
}

func TestPoolCertificateIsRefusedAtBothEndsOfRaft(t *testing.T) {
	ca := certstest.New(t, "prod")
	store, member := ca.Own("st1"), ca.Own("m1@seq.test")
	connect := func(client, server *tls.Config) error {
		ln, err := tls.Listen("tcp", "127.0.0.1:0", server)
		testenv.Must(t, err)
		defer ln.Close()
		accepted := make(chan error, 1)
		go func() {
			conn, err := ln.Accept()
			if err == nil {
				defer conn.Close()
				err = conn.(*tls.Conn).HandshakeContext(t.Context())
			}
			accepted <- err
		}()
		raw, err := net.Dial("tcp", ln.Addr().String())
		testenv.Must(t, err)
		defer raw.Close()
		err = tls.Client(raw, client).HandshakeContext(t.Context())
		return errors.Join(err, <-accepted)
	}
	testenv.Must(t, connect(store.ToNodes(), store.ForNodes()))
	testenv.Must(t, connect(store.ToNodesAndPools(), member.ForClients()))
	testenv.Must(t, connect(member.ToNodes(), store.ForClients()))
	for name, err := range map[string]error{
		"calling":   connect(member.ToNodes(), store.ForNodes()),
		"answering": connect(store.ToNodes(), member.ForClients()),
	} {
		if err == nil || !strings.Contains(err.Error(), "cannot act as a store") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
