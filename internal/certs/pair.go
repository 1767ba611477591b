package certs

import (
	"crypto/tls"

	"github.com/seqsvr/seqsvr/internal/files"
)

// LoadPair is tls.LoadX509KeyPair with a limit on the size of the files.
func LoadPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := files.ReadSettings(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := files.ReadSettings(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(cert, key)
}
