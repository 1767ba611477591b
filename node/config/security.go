package config

import (
	"cmp"
	"net/netip"
	"path/filepath"

	"github.com/spf13/pflag"
	"go.uber.org/zap"

	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Security holds a node's TLS settings.
type Security struct {
	Files certs.Files
	// Insecure allows listening beyond loopback without TLS, which gives any client full access.
	Insecure bool
	// dir holds the files that are not named.
	dir string
	// The open field holds a non-loopback address on which the node listens without TLS, if any.
	open string
}

func (s *Security) declare(fs *pflag.FlagSet) {
	fs.StringVar(&s.Files.Cert, "tls-cert", "", "this node's certificate file (see seqctl certs node); empty for no TLS")
	fs.StringVar(&s.Files.Key, "tls-key", "", "private key file for the certificate")
	fs.StringVar(&s.Files.CA, "tls-ca", "", "CA certificate file of the cluster")
	fs.StringVar(&s.dir, "tls-dir", "", "directory with ca.crt, NODE.crt and NODE.key (in a pool, pool.crt and pool.key), as defaults for tls_ca, tls_cert and tls_key; relative to the configuration file")
	fs.BoolVar(&s.Insecure, "insecure", false, "give full access to any client that connects; without it, a node reachable from other machines requires TLS")
}

// locate fills in the files that tls_dir implies.
func (s *Security) locate(k *Keys, node string) error {
	if err := k.absolutePaths("tls-dir"); err != nil || s.dir == "" {
		return err
	}
	if terms.PoolOf(node) != "" {
		node = PoolFiles
	}
	s.Files.CA = cmp.Or(s.Files.CA, filepath.Join(s.dir, "ca.crt"))
	s.Files.Cert = cmp.Or(s.Files.Cert, filepath.Join(s.dir, node+".crt"))
	s.Files.Key = cmp.Or(s.Files.Key, filepath.Join(s.dir, node+".key"))
	return nil
}

func (s *Security) check(k *Keys, node string, endpoints []endpoint) (problems []error) {
	if err := s.locate(k, node); err != nil {
		return []error{err}
	}
	if s.secure() {
		for _, f := range []struct{ flag, value string }{{"tls-cert", s.Files.Cert}, {"tls-key", s.Files.Key}, {"tls-ca", s.Files.CA}} {
			if f.value == "" {
				problems = append(problems, k.Problem(f.flag, "must be given: tls_cert, tls_key and tls_ca are required together"))
			}
		}
		return problems
	}
	for _, e := range endpoints {
		host, _, err := address(*e.listen)
		if err != nil || Loopback(host) {
			continue
		}
		s.open = *e.listen
		if !s.Insecure {
			return []error{k.Problem(e.flag+"-listen", "%q is open to other machines without TLS and users: set "+
				"tls_cert, tls_key and tls_ca (seqctl certs makes the files), and add users with seqctl user; or set "+
				"insecure: true to give full access to any client that connects", s.open)}
		}
	}
	return nil
}

func (s *Security) secure() bool { return s.Files != certs.Files{} }

// Loopback reports whether host is reachable only from this machine.
func Loopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// Open loads a node's certificate. It returns nil if TLS is not configured.
func (s *Security) Open(cluster, node string, log *zap.Logger) (*certs.Own, error) {
	if !s.secure() {
		if s.open != "" {
			log.Warn("this node is insecure: any client that connects may read, allocate and administer everything", zap.String("address", s.open))
		}
		return nil, nil
	}
	return certs.Open(s.Files, cluster, node, func(err error) { log.Error("new certificate refused", zap.Error(err)) })
}
