package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
	"github.com/seqsvr/seqsvr/node/cluster"
)

// The files that seqctl certs generates must be enough to secure a cluster and its clients.
func TestGeneratedCertificatesSecureACluster(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "pki")
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, args := range []string{"init " + dir + " --cluster prod", "node n1 --dir " + dir, "node n2 --dir " + dir, "node n3 --dir " + dir, "node a1 10.0.0.1 --dir " + dir, "node a2 --dir " + dir, "client alice --dir " + dir} {
		code, out, errs := ctl("x:1", append([]string{"certs", "--output", "json"}, strings.Fields(args)...)...)
		var made struct{ Files []string }
		if err := json.Unmarshal([]byte(out), &made); code != 0 || err != nil || len(made.Files) != 2 {
			t.Fatalf("%s: %d %s %s", args, code, out, errs)
		}
	}
	own := func(node string) *certs.Own {
		o, err := certs.Open(certs.Files{Cert: at(node + ".crt"), Key: at(node + ".key"), CA: at("ca.crt")}, "prod", node, nil)
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	c := cluster.StartFor(t, cluster.Options{
		Name:  "prod",
		Store: func(s *node.StoreConfig) { s.Certs = own(s.ID) }, Alloc: func(a *node.AllocConfig) { a.Certs = own(a.Node) },
	})
	server := c.Endpoints().RPC
	alice := []string{"--ca", at("ca.crt"), "--cert", at("alice.crt"), "--key", at("alice.key"), "--output", "json"}
	for args, want := range map[string]string{
		"alloc 42": `"first":1`, "nodes": `"a1"`, "drain a1": `"lost":0`, "set list": `"s1"`,
	} {
		if code, out, errs := ctl(server, append(strings.Fields(args), alice...)...); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: %d %s %s", args, code, out, errs)
		}
	}
	if code, out, errs := ctl(server, "--timeout", "500ms", "current", "42"); code != 1 || !strings.Contains(errs, "--ca") {
		t.Errorf("without TLS: %d %s %s", code, out, errs)
	}
	expectRun(t, server, "", "--timeout 2s status", 1, "pass --ca, or load the file admin/env")
	expectRun(t, server, "", "user add alice --role admin "+strings.Join(alice, " "), 0)
	testenv.Eventually(t, time.Minute, "a refused relay to advise a login", func() bool {
		_, _, errs := ctl(server, "--timeout", "500ms", "--relay", "always", "status", "--ca", at("ca.crt"))
		return strings.Contains(errs, "relay through") && strings.Contains(errs, "--token-file")
	})
	plain := cluster.StartFor(t, cluster.Options{Stores: 1, Allocs: 1}).Endpoints().RPC
	expectRun(t, plain, "", "--timeout 2s status --ca "+at("ca.crt"), 1, "leave out --ca")
}

func TestCertsCommandsNeverOverwriteCA(t *testing.T) {
	dir := t.TempDir()
	if code, _, errs := ctl("x:1", "certs", "init", dir); code != 0 {
		t.Fatal(errs)
	}
	if code, _, errs := ctl("x:1", "certs", "init", dir); code != 1 || !strings.Contains(errs, "already contains a certificate authority") {
		t.Errorf("%d %s", code, errs)
	}
	for _, args := range []string{"node ../a1", "node a1 10.0.0.1:7100", "client ca"} {
		if code, _, errs := ctl("x:1", append([]string{"certs", "--dir", dir}, strings.Fields(args)...)...); code != 2 {
			t.Errorf("%s: %d %s", args, code, errs)
		}
	}
}
