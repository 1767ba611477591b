package cli

import (
	"crypto/tls"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/internal/certs"
)

// TLS holds the paths of a command-line tool's CA certificate, client certificate and key.
type TLS struct{ CA, Cert, Key string }

// Getenv returns a variable without the white space around it, such as the carriage return from a file of variables
// that was saved with CRLF.
func Getenv(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// Declare registers the TLS flags, with defaults taken from the environment.
func (t *TLS) Declare(fs *pflag.FlagSet) {
	fs.StringVar(&t.CA, "ca", Getenv("SEQ_CA"), "CA certificate file of the cluster; empty for no TLS (also SEQ_CA)")
	fs.StringVar(&t.Cert, "cert", Getenv("SEQ_CERT"), "client certificate file to log in with (also SEQ_CERT)")
	fs.StringVar(&t.Key, "key", Getenv("SEQ_KEY"), "private key file for --cert (also SEQ_KEY)")
}

// Config returns the client TLS configuration, or nil if no TLS flag is set.
func (t *TLS) Config() (*tls.Config, error) {
	switch {
	case *t == (TLS{}):
		return nil, nil
	case t.CA == "":
		return nil, Usagef("--cert and --key require --ca, the cluster's CA certificate file")
	case (t.Cert == "") != (t.Key == ""):
		return nil, Usagef("--cert and --key go together")
	}
	roots, err := certs.Roots(t.CA)
	if err != nil {
		return nil, Usagef("--ca: %w", err)
	}
	c := &tls.Config{RootCAs: roots}
	if t.Cert != "" {
		pair, err := certs.LoadPair(t.Cert, t.Key)
		if err != nil {
			return nil, Usagef("--cert and --key: %w", err)
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
