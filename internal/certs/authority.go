package certs

import (
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net/url"
	"time"
)

// PEM is a PEM-encoded certificate and its private key.
type PEM struct{ Cert, Key []byte }

// backdate is how far in the past a new certificate becomes valid, to tolerate slow clocks.
const backdate = time.Hour

// NewAuthority creates a cluster's certificate authority.
func NewAuthority(cluster string, valid time.Duration) (PEM, error) {
	c := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{scheme}, CommonName: cluster},
		NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(valid),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	}
	return sign(c, c, nil)
}

// Authority is a certificate authority (CA) that signs node and user certificates.
type Authority struct {
	pair    tls.Certificate
	cluster string
}

// OpenAuthority loads a CA that NewAuthority created.
func OpenAuthority(certFile, keyFile string) (*Authority, error) {
	pair, err := loadSigner(certFile, keyFile)
	if err != nil {
		return nil, err
	}
	a := &Authority{pair, pair.Leaf.Subject.CommonName}
	if !pair.Leaf.IsCA || a.cluster == "" {
		return nil, fmt.Errorf("%s is not a certificate authority created by seqctl certs init", certFile)
	}
	return a, nil
}

// Cluster returns the name of the cluster that the CA issues certificates for.
func (a *Authority) Cluster() string { return a.cluster }

// For returns a copy of the CA that issues certificates for the given cluster name.
func (a *Authority) For(cluster string) *Authority { return &Authority{a.pair, cluster} }

// Node issues a node certificate. hosts lists the DNS names and IP addresses at which clients reach
// the node. For the name of a pool's member, the certificate is that of the whole pool.
func (a *Authority) Node(name string, hosts []string, valid time.Duration) (PEM, error) {
	c := a.template(nameOfNode(a.cluster, name), valid)
	c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	addHosts(c, hosts)
	return a.sign(c)
}

// User issues a client certificate with which a user logs in.
func (a *Authority) User(name string, valid time.Duration) (PEM, error) {
	c := a.template(Name{Cluster: a.cluster, User: name}, valid)
	c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return a.sign(c)
}

func (a *Authority) template(n Name, valid time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{scheme}, CommonName: n.Node + n.User + n.Pool},
		URIs:      []*url.URL{n.url()},
		NotBefore: time.Now().Add(-backdate), NotAfter: time.Now().Add(valid),
		KeyUsage: x509.KeyUsageDigitalSignature,
	}
}

func (a *Authority) sign(c *x509.Certificate) (PEM, error) {
	by, ok := a.pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok {
		return PEM{}, errors.New("the CA key was not created by seqctl certs init")
	}
	return sign(c, a.pair.Leaf, by)
}

// sign issues a certificate with a new key. If by is nil, that key signs it.
func sign(c, parent *x509.Certificate, by *ecdsa.PrivateKey) (PEM, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return PEM{}, err
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, cmp.Or(by, key))
	if err != nil {
		return PEM{}, err
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return PEM{}, err
	}
	return PEM{
		Cert: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}),
		Key:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	}, nil
}
