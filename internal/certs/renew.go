package certs

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/seqsvr/seqsvr/internal/files"
)

// ReadAll returns the certificates in a PEM file. It fails if there are none.
func ReadAll(file string) (all []*x509.Certificate, err error) {
	rest, err := files.ReadSettings(file)
	if err != nil {
		return nil, err
	}
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, NoCertificate(file)
	}
	return all, nil
}

// Encode returns certificates in PEM.
func Encode(all ...*x509.Certificate) (text []byte) {
	for _, c := range all {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return text
}

// loadSigner loads the CA's private key and the matching certificate. During a CA rotation,
// certFile holds two certificates.
func loadSigner(certFile, keyFile string) (pair tls.Certificate, err error) {
	all, err := ReadAll(certFile)
	if err != nil {
		return pair, err
	}
	key, err := files.ReadSettings(keyFile)
	if err != nil {
		return pair, err
	}
	for _, c := range all {
		if pair, err = tls.X509KeyPair(Encode(c), key); err == nil {
			break
		}
	}
	return pair, err
}

// Certificate returns the CA's own certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.pair.Leaf }

// Renew issues a replacement for a certificate. The replacement has a new key, all of the old
// certificate's names, and the given additional hosts.
func (a *Authority) Renew(old *x509.Certificate, hosts []string, valid time.Duration) (PEM, error) {
	if old.IsCA || len(old.URIs) != 1 || old.URIs[0].Scheme != scheme || old.URIs[0].Host != a.cluster {
		return PEM{}, errors.New("it is not the certificate of a node or user of this cluster")
	}
	c := a.template(Name{}, valid)
	c.Subject, c.URIs, c.ExtKeyUsage = old.Subject, old.URIs, old.ExtKeyUsage
	c.DNSNames, c.IPAddresses = slices.Clone(old.DNSNames), slices.Clone(old.IPAddresses)
	addHosts(c, hosts)
	return a.sign(c)
}

// addHosts adds the DNS names and IP addresses that a certificate lacks.
func addHosts(c *x509.Certificate, hosts []string) {
	for _, host := range hosts {
		switch ip := net.ParseIP(host); {
		case ip != nil && !slices.ContainsFunc(c.IPAddresses, ip.Equal):
			c.IPAddresses = append(c.IPAddresses, ip)
		case ip == nil && !slices.Contains(c.DNSNames, host):
			c.DNSNames = append(c.DNSNames, host)
		}
	}
}
