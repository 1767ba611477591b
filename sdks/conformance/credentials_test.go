//go:build linux

package conformance

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func concatenate(t *testing.T, to string, files ...string) {
	var all []byte
	for _, file := range files {
		content, err := os.ReadFile(file)
		must(t, err)
		all = append(all, content...)
	}
	must(t, os.WriteFile(to, all, 0o600))
}

// testCredentials ends with a CA rotation, after which the cluster's other clients are outdated.
func testCredentials(t *testing.T, c *testCluster, drivers []*driver) {
	other, bothCAs := startCluster(t, c.bin, 1), filepath.Join(t.TempDir(), "both.crt")
	concatenate(t, bothCAs, other.ca(), c.ca())
	id := c.id()
	forEach(t, "ClusterID", drivers, func(t *testing.T, d *driver) {
		// An attempt that a busy machine makes overdue would count as one that may have allocated.
		s := d.open(t, c.options().with(fields{"cluster_id": "1234", "attempt_timeout_ms": 60_000}))
		key := s.key("a")
		s.refused(s.call("alloc", fields{"key": key}), "wrong_cluster", "")
		// A client starts at a random address, so several are needed to meet the other cluster.
		mixed := fields{"cluster_id": id, "ca": bothCAs, "urls": append(other.urls(), c.nodes[0].url())}
		for i := range 8 {
			d.open(t, c.options().with(mixed)).want("alloc", fields{"key": key}, first(i+1))
		}
	})
	forEach(t, "UntrustedServer", drivers, func(t *testing.T, d *driver) {
		s := d.open(t, c.options().with(fields{"ca": other.ca()}))
		s.refused(s.call("alloc", fields{"key": "a", "timeout_ms": 1000}), "unavailable", "")
	})
	forEach(t, "NoDefaultAddressWithTLS", drivers, func(t *testing.T, d *driver) {
		m := d.send(c.options().with(fields{"op": "open", "client": "default", "urls": nil}))[0]
		if m.Error == nil || !strings.Contains(m.Error.Message, "SEQ_URLS") {
			t.Errorf("opening a client with a CA and a token, but no address: got %v", m)
		}
	})
	forEach(t, "NoTokenInClearText", drivers, func(t *testing.T, d *driver) { testNoTokenInClearText(t, c, d) })
	certificate := fields{"token": nil, "cert": c.dir + "/admin/admin.crt", "key": c.dir + "/admin/admin.key"}
	forEach(t, "ClientCertificate", drivers, func(t *testing.T, d *driver) {
		s := d.open(t, c.options().with(certificate))
		s.want("alloc", fields{"key": s.key("a")}, first(1))
		s.refused(d.open(t, c.options().with(fields{"token": nil})).call("alloc", fields{"key": "a"}), "unauthorized", "")
	})
	t.Run("RevokedToken", func(t *testing.T) {
		token := c.addUser("leaving", "--role", "allocate")
		sessions := startWatching(t, drivers, c.options().with(fields{"token": token}))
		c.seqctl("user", "remove", "leaving")
		c.awaitStatus(readPath, token, http.StatusUnauthorized)
		for _, s := range sessions {
			s.refused(s.call("alloc", fields{"key": s.key("a")}), "unauthorized", "")
			s.awaitUpdate("the revocation", func(m message) bool { return m.Error != nil && m.Error.Kind == "unauthorized" })
		}
	})
	t.Run("CARotation", func(t *testing.T) {
		sessions := slices.Concat(startWatching(t, drivers, c.options()), startWatching(t, drivers, c.options().with(certificate)))
		c.seqctl("certs", "rotate-ca", c.dir)
		c.seqctl("certs", "renew", c.dir)
		c.seqctl("certs", "rotate-ca", c.dir, "--finish")
		// The restart ends the connections that were made with the old certificates.
		for _, n := range c.nodes {
			c.kill(n)
		}
		for _, n := range c.nodes {
			c.start(n)
		}
		for _, s := range sessions {
			s.want("alloc", fields{"key": s.key("a")}, first(2))
			s.awaitValue(s.key("a"), 2)
		}
	})
}

// testNoTokenInClearText gives a client a URL with http:// for a node that has TLS, and records what it sends.
func testNoTokenInClearText(t *testing.T, c *testCluster, d *driver) {
	var wire testenv.LogBuffer
	recorder := servers.ListenProxy(t, "127.0.0.1")
	recorder.Serve(func(conn net.Conn) {
		recorder.Forward(recordedConn{conn, &wire}, net.JoinHostPort(c.nodes[0].host, httpPort), nil, nil)
	})
	options := c.options().with(fields{"urls": []string{"http://" + recorder.Addr()}})
	if m := d.send(options.with(fields{"op": "open", "client": "plain"}))[0]; m.Error == nil || !strings.Contains(m.Error.Message, "https://") {
		t.Errorf("opening a client with a CA and a URL with http://: got %v", m)
	}
	s := d.open(t, options.with(fields{"ca": nil}))
	s.refused(s.call("alloc", fields{"key": "a"}), "unexpected_reply", "https://")
	if sent := wire.String(); !strings.Contains(sent, "HEAD /v1/") || strings.Contains(sent, c.token) {
		t.Errorf("the client has sent its token, or no probe, in %d bytes", len(sent))
	}
}

type recordedConn struct {
	net.Conn
	record io.Writer
}

func (c recordedConn) Read(b []byte) (int, error) { return io.TeeReader(c.Conn, c.record).Read(b) }

// startWatching returns a session for each driver, whose watch has seen its key "a" reach 1.
func startWatching(t *testing.T, drivers []*driver, options fields) (all []session) {
	for _, d := range drivers {
		s := d.open(t, options)
		s.ok("watch", fields{"keys": []string{s.key("a")}}, nil)
		s.want("alloc", fields{"key": s.key("a")}, first(1))
		s.awaitValue(s.key("a"), 1)
		all = append(all, s)
	}
	return all
}
