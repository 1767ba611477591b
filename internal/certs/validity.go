package certs

import (
	"crypto/x509"
	"time"
)

// ExpiryWarning is how long before a certificate expires the warnings begin.
const ExpiryWarning = 14 * 24 * time.Hour

// ExpiryMillis returns the expiry times of the node's certificate and of its CA chain, in Unix
// milliseconds. It returns zeros if o is nil.
func (o *Own) ExpiryMillis() (node, ca int64) {
	if o == nil {
		return 0, 0
	}
	l := o.current()
	intermediates := x509.NewCertPool()
	for _, der := range l.cert.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(c)
		}
	}
	// Verify rejects expired certificates, so pass the time at which the certificate was loaded.
	chains, _ := l.cert.Leaf.Verify(x509.VerifyOptions{Roots: l.roots, Intermediates: intermediates, CurrentTime: l.at})
	for _, chain := range chains {
		first := chain[len(chain)-1].NotAfter.UnixMilli()
		for _, c := range chain[1:] {
			first = min(first, c.NotAfter.UnixMilli())
		}
		ca = max(ca, first)
	}
	return l.cert.Leaf.NotAfter.UnixMilli(), ca
}
