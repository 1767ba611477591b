package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/seqsvr/seqsvr/internal/files"
)

// Files names the PEM files of a node's certificate, its key, and the CA that must have signed its
// peers' certificates. During a CA rotation, the CA file may hold several certificates.
type Files struct{ Cert, Key, CA string }

// Own holds a node's own certificate, and verifies the certificates of its peers.
type Own struct {
	files   Files
	name    Name
	problem func(error)

	mu       sync.Mutex // guards the fields below
	lastPoll time.Time
	seen     [3]stamp
	now      *loaded
	// A reloaded certificate is rejected unless it is valid for all of these hosts.
	hosts   []string
	refused error
}

type loaded struct {
	cert  tls.Certificate
	roots *x509.CertPool
	at    time.Time
}

type stamp struct {
	changed time.Time
	size    int64
}

const pollInterval = time.Second

// Open loads a node's certificate files. If a later reload fails, the problem callback is called,
// from any goroutine.
func Open(f Files, cluster, node string, problem func(error)) (*Own, error) {
	o := &Own{files: f, name: nameOfNode(cluster, node), problem: problem, lastPoll: time.Now()}
	var err error
	if o.seen, err = f.stamps(); err != nil {
		return nil, err
	}
	o.now, err = o.load()
	return o, err
}

func (f *Files) stamps() (s [3]stamp, err error) {
	for i, path := range []string{f.Cert, f.Key, f.CA} {
		st, err := os.Stat(path)
		if err != nil {
			return s, err
		}
		s[i] = stamp{st.ModTime(), st.Size()}
	}
	return s, nil
}

func (o *Own) load() (*loaded, error) {
	cert, err := LoadPair(o.files.Cert, o.files.Key)
	if err != nil {
		return nil, fmt.Errorf("certificate %s with key %s: %w", o.files.Cert, o.files.Key, err)
	}
	roots, err := Roots(o.files.CA)
	if err != nil {
		return nil, err
	}
	l := &loaded{cert: cert, roots: roots, at: time.Now()}
	err = o.validate(l)
	if errors.As(err, new(*ExpiredCAError)) {
		return nil, fmt.Errorf("%s: %w", o.files.CA, err)
	}
	if err != nil {
		return nil, fmt.Errorf("certificate %s: %w", o.files.Cert, err)
	}
	return l, nil
}

// validate checks that peers would accept the certificate as this node's.
func (o *Own) validate(l *loaded) error {
	var chain []*x509.Certificate
	for _, der := range l.cert.Certificate {
		c, err := x509.ParseCertificate(der)
		if err != nil {
			return err
		}
		chain = append(chain, c)
	}
	for _, use := range []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth} {
		n, err := l.verify(chain, use)
		if err != nil {
			return err
		}
		if n != o.name {
			return fmt.Errorf("it was issued to %s, but this node is %s: copy this node's own certificate and key, or make them with seqctl certs node", n, o.name)
		}
	}
	return nil
}

// Roots loads the CA certificates in a PEM file.
func Roots(file string) (*x509.CertPool, error) {
	b, err := files.ReadSettings(file)
	if err != nil {
		return nil, fmt.Errorf("CA certificate: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(b) {
		return nil, NoCertificate(file)
	}
	return roots, nil
}

// NoCertificate is the error for a file without a certificate. Editors on Windows often cause it.
func NoCertificate(file string) error {
	return fmt.Errorf("%s has no certificate in PEM: it must be ASCII text, not UTF-16, DER or text with a byte-order mark", file)
}

// current returns the certificate in use, after reloading the files if they have changed.
func (o *Own) current() *loaded {
	o.mu.Lock()
	defer o.mu.Unlock()
	if time.Since(o.lastPoll) < pollInterval {
		return o.now
	}
	o.lastPoll = time.Now()
	seen, err := o.files.stamps()
	if err == nil && seen == o.seen {
		return o.now
	}
	if err == nil {
		var l *loaded
		if l, err = o.load(); err == nil {
			err = o.keepsHosts(l)
		}
		if err == nil {
			o.now = l
		}
	}
	o.refused = err
	if seen != o.seen { // report each invalid change only once
		o.seen = seen
		if err != nil && o.problem != nil {
			o.problem(fmt.Errorf("the previous certificate stays in use: %w", err))
		}
	}
	return o.now
}

// KeepCovering makes later reloads reject a certificate that drops any of the hosts in addrs. It
// ignores empty addresses, and does nothing if o is nil.
func (o *Own) KeepCovering(addrs ...string) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, addr := range addrs {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			o.hosts = append(o.hosts, host)
		}
	}
}

func (o *Own) keepsHosts(next *loaded) error {
	for _, host := range o.hosts {
		if o.now.cert.Leaf.VerifyHostname(host) == nil && next.cert.Leaf.VerifyHostname(host) != nil {
			return fmt.Errorf("certificate %s does not name %s, which this node advertises", o.files.Cert, host)
		}
	}
	return nil
}

// Refused returns the error message of the last certificate reload. It returns "" if that reload
// succeeded or if o is nil.
func (o *Own) Refused() string {
	if o == nil {
		return ""
	}
	o.current()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.refused == nil {
		return ""
	}
	return strings.ToValidUTF8(o.refused.Error(), "?")
}

func (l *loaded) verify(chain []*x509.Certificate, use x509.ExtKeyUsage) (Name, error) {
	if len(chain) == 0 {
		return Name{}, errors.New("no certificate was presented")
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	if _, err := chain[0].Verify(x509.VerifyOptions{Roots: l.roots, Intermediates: between, KeyUsages: []x509.ExtKeyUsage{use}}); err != nil {
		return Name{}, nameExpiredCA(err)
	}
	return NameOf(chain[0])
}

// admit accepts only a valid certificate of this cluster. With nodesOnly, it must be a node's
// or a pool's certificate.
func (o *Own) admit(l *loaded, chain []*x509.Certificate, use x509.ExtKeyUsage, nodesOnly bool) error {
	n, err := l.verify(chain, use)
	switch {
	case err != nil:
		return err
	case n.Cluster != o.name.Cluster:
		return fmt.Errorf("%s does not belong to cluster %s", n, o.name)
	case nodesOnly && n.User != "":
		return fmt.Errorf("%s is not a node", n)
	}
	return nil
}

// Covers reports whether the current certificate is valid for a host name.
func (o *Own) Covers(host string) bool {
	leaf := o.current().cert.Leaf
	return leaf != nil && leaf.VerifyHostname(host) == nil
}

// ForClients returns the TLS configuration for client ports. A client certificate is optional, but
// must belong to this cluster if presented. protocols lists the ALPN protocols.
func (o *Own) ForClients(protocols ...string) *tls.Config { return o.server(false, protocols) }

// ForNodes returns the TLS configuration for the Raft port. It accepts only nodes of this cluster, and no pool.
func (o *Own) ForNodes() *tls.Config { return o.server(true, nil) }

func (o *Own) server(nodesOnly bool, protocols []string) *tls.Config {
	return &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		l := o.current()
		c := &tls.Config{
			Certificates: []tls.Certificate{l.cert}, ClientCAs: l.roots, ClientAuth: tls.RequestClientCert,
			NextProtos: protocols, DynamicRecordSizingDisabled: true, // small TLS records would need more system calls
			// Disable session resumption, which would skip checking the peer's current certificate.
			SessionTicketsDisabled: true,
			VerifyConnection: func(s tls.ConnectionState) error {
				if len(s.PeerCertificates) == 0 && !nodesOnly {
					return nil
				}
				return o.admit(l, s.PeerCertificates, x509.ExtKeyUsageClientAuth, nodesOnly)
			},
		}
		if nodesOnly {
			c = WithoutPools(c)
		}
		return c, nil
	}}
}

// WithoutPools returns a copy of c that also refuses a peer with a pool's certificate, for connections on which the
// peer must be a store. It returns nil if c is nil.
func WithoutPools(c *tls.Config) *tls.Config {
	if c == nil {
		return nil
	}
	strict := c.Clone()
	strict.VerifyConnection = func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) > 0 {
			if n, _ := NameOf(s.PeerCertificates[0]); n.Pool != "" {
				return fmt.Errorf("%s is a pool of AllocSvrs, and cannot act as a store", n)
			}
		}
		if c.VerifyConnection == nil {
			return nil
		}
		return c.VerifyConnection(s)
	}
	return strict
}

// ToNodes is like ToNodesAndPools, for a peer that has a store.
func (o *Own) ToNodes() *tls.Config { return WithoutPools(o.ToNodesAndPools()) }

// ToNodesAndPools returns the TLS configuration for dialing other nodes of this cluster, at any address.
func (o *Own) ToNodesAndPools() *tls.Config {
	return &tls.Config{
		// This also sets a node apart from SDKs when it queues for a handshake.
		MinVersion:           tls.VersionTLS13,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &o.current().cert, nil },
		// Nodes are identified by the name in their certificate, not by host name. VerifyConnection
		// checks that name.
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			return o.admit(o.current(), s.PeerCertificates, x509.ExtKeyUsageServerAuth, true)
		},
	}
}
