package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/files"
)

// TokenVariable has the token to log in with, if no file is named.
const TokenVariable = "SEQ_TOKEN"

// Token is the token to log in with; "" for none. It comes from a file or the environment:
// everybody on a machine can read its command lines.
func Token(file string) (string, error) {
	if file == "" {
		return access.TrimToken(os.Getenv(TokenVariable)), nil
	}
	b, err := files.ReadSettings(file)
	if err != nil {
		return "", Usagef("--token-file: %w", err)
	}
	token := access.TrimToken(string(b))
	if token == "" || strings.ContainsAny(token, " \r\n") {
		return "", Usagef("--token-file %s: %w", file, errNoToken)
	}
	return token, nil
}

var errNoToken = fmt.Errorf("it must contain exactly one token")
