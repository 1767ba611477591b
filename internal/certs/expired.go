package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"
)

// ExpiredCAError reports that a CA certificate has expired. Renewing the certificates that it has
// signed does not help.
type ExpiredCAError struct {
	CA *x509.Certificate
	// The cause is the error of the failed verification, if there was one.
	cause error
}

func (e *ExpiredCAError) Error() string {
	return fmt.Sprintf("the CA certificate %q expired on %s: replace it with seqctl certs rotate-ca, and then renew the certificates",
		e.CA.Subject.CommonName, e.CA.NotAfter.UTC().Format(time.RFC3339))
}

func (e *ExpiredCAError) Unwrap() error { return e.cause }

// CheckCA returns an *ExpiredCAError if the CA certificate has expired.
func CheckCA(ca *x509.Certificate) error {
	if time.Now().After(ca.NotAfter) {
		return &ExpiredCAError{CA: ca}
	}
	return nil
}

// nameExpiredCA returns an *ExpiredCAError if that is why a verification failed, and otherwise err.
// The message of package x509 does not say which certificate of the chain has expired.
func nameExpiredCA(err error) error {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	if ok && invalid.Reason == x509.Expired && invalid.Cert.IsCA && CheckCA(invalid.Cert) != nil {
		return &ExpiredCAError{CA: invalid.Cert, cause: err}
	}
	return err
}
