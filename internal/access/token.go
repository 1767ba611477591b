package access

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"strings"
)

// TokenHash is what is kept of a token. Tokens are random, so that a plain hash gives
// nothing away, and comparing hashes needs no care for the time that it takes.
type TokenHash [sha256.Size]byte

// tokenBytes is how many random bytes a token has.
const tokenBytes = 20

var tokenText = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewToken makes a token. Nobody can ever be told it again.
func NewToken() string {
	var b [tokenBytes]byte
	_, _ = rand.Read(b[:]) // it never fails
	return "seq_" + strings.ToLower(tokenText.EncodeToString(b[:]))
}

// TrimToken removes what editors and files put around a token: whitespace and a byte order mark.
func TrimToken(token string) string {
	return strings.TrimSpace(strings.TrimPrefix(token, "\ufeff"))
}

// HashToken is what is kept of a token, after TrimToken; zero for none.
func HashToken(token string) TokenHash {
	if token = TrimToken(token); token == "" {
		return TokenHash{}
	}
	return sha256.Sum256([]byte(token))
}
