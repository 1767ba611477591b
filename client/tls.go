package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/seqsvr/seqsvr/internal/certs"
)

const tlsTimeout = 2 * time.Second

// WithCAFile enables TLS, which servers with certificates require, and trusts the certificate
// authorities in a PEM file. The client reads the file for each new connection, so it follows a CA
// rotation without a restart. Dial fails if the file is unusable; later, the client logs that and
// keeps the previous contents.
func WithCAFile(path string) Option {
	return func(o *options) {
		s := o.enableTLS()
		s.loadRoots = func() error {
			roots, err := certs.Roots(path)
			if err == nil {
				s.roots.Store(roots)
			}
			return err
		}
	}
}

// WithCertFiles enables TLS, and logs in with the client certificate and key in two PEM files. The
// client rereads them as it does the file of WithCAFile.
func WithCertFiles(certFile, keyFile string) Option {
	return func(o *options) {
		s := o.enableTLS()
		s.loadPair = func() error {
			pair, err := certs.LoadPair(certFile, keyFile)
			if err != nil {
				return fmt.Errorf("certificate %s with key %s: %w", certFile, keyFile, err)
			}
			s.pair.Store(&pair)
			return nil
		}
	}
}

// WithTLS enables TLS with a fixed configuration. RootCAs must contain the cluster's certificate
// authority, so the program needs a restart during a CA rotation. Set Certificates to authenticate
// with a client certificate. WithCAFile and WithCertFiles take the place of these two fields. Unless
// ServerName is set, each server's certificate must match the host in its address.
func WithTLS(c *tls.Config) Option { return func(o *options) { o.enableTLS().base = c } }

// tlsSettings combines the TLS options, in whatever order they are given.
type tlsSettings struct {
	base *tls.Config
	// The load functions are nil without their option. They update roots and pair only on success.
	loadRoots, loadPair func() error
	roots               atomic.Pointer[x509.CertPool]
	pair                atomic.Pointer[tls.Certificate]
}

func (o *options) enableTLS() *tlsSettings {
	if o.tls != nil {
		return o.tls
	}
	o.tls = &tlsSettings{}
	o.frames.secure = func(conn net.Conn, addr string) (net.Conn, error) {
		if err := o.tls.load(); err != nil {
			o.logger.Warn("a TLS file is unusable; keeping its previous contents", "error", err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), o.frames.dialer.Limits().Extend(tlsTimeout))
		defer cancel()
		return certs.Secure(ctx, conn, o.tls.config(), addr)
	}
	return o.tls
}

func (s *tlsSettings) load() (err error) {
	if s.loadRoots != nil {
		err = s.loadRoots()
	}
	if s.loadPair != nil {
		err = joinErrors(err, s.loadPair())
	}
	return err
}

func (s *tlsSettings) config() *tls.Config {
	c := &tls.Config{}
	if s.base != nil {
		c = s.base.Clone()
	}
	if roots := s.roots.Load(); roots != nil {
		c.RootCAs = roots
	}
	if pair := s.pair.Load(); pair != nil {
		c.Certificates, c.GetClientCertificate = []tls.Certificate{*pair}, nil
	}
	return c
}
