package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"strings"
)

// TokenHash is the stored form of a token. Tokens are random, so an unsalted hash reveals nothing,
// and hashes need not be compared in constant time.
type TokenHash [sha256.Size]byte

const tokenBytes = 20

var tokenText = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewToken generates a random token. Only its hash is stored, so the token cannot be retrieved
// later.
func NewToken() string {
	var b [tokenBytes]byte
	_, _ = rand.Read(b[:]) // rand.Read never fails
	return "seq_" + strings.ToLower(tokenText.EncodeToString(b[:]))
}

// TrimToken removes what editors and files put around a token: whitespace and a byte order mark.
func TrimToken(token string) string {
	return strings.TrimSpace(strings.TrimPrefix(token, "\ufeff"))
}

// HashToken returns the hash of a token after applying TrimToken. It returns the zero hash for an
// empty token.
func HashToken(token string) TokenHash {
	if token = TrimToken(token); token == "" {
		return TokenHash{}
	}
	return sha256.Sum256([]byte(token))
}
