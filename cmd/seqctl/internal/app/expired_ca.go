package app

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"github.com/seqsvr/seqsvr/internal/certs"
)

// checkCA fails if an expired CA keeps the command from all servers. Calls would retry the failed
// handshake until their timeout, and then report a lost quorum.
func (a *App) checkCA(servers []string) error {
	if a.TLS.CA == "" {
		return nil
	}
	trusted, _ := certs.ReadAll(a.TLS.CA) // Check has reported an unreadable file.
	if !slices.ContainsFunc(trusted, func(ca *x509.Certificate) bool { return certs.CheckCA(ca) != nil }) {
		return nil
	}
	if len(trusted) == 1 {
		return fmt.Errorf("%s: %w", a.TLS.CA, certs.CheckCA(trusted[0]))
	}
	// During a rotation the file also has a valid CA, which the servers may use already.
	var expired error
	for _, server := range servers {
		conn, err := a.DialNode(server)
		if err == nil {
			conn.Close()
			return nil
		}
		if errors.As(err, new(*certs.ExpiredCAError)) {
			expired = err
		}
	}
	return expired
}
