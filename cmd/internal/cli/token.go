package cli

import (
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/seqsvr/seqsvr/internal/access"
	"github.com/seqsvr/seqsvr/internal/files"
)

// TokenVariable is the environment variable that holds the login token if no token file is given.
const TokenVariable = "SEQ_TOKEN"

// Token returns the login token, or "" if there is none. The token comes from a file or the
// environment, because command lines are visible to every user of the machine.
func Token(file string) (string, error) {
	if file == "" {
		return access.TrimToken(os.Getenv(TokenVariable)), nil
	}
	return ReadToken("--token-file", file)
}

// ReadToken returns the token in the file that a flag names.
func ReadToken(flag, file string) (string, error) {
	b, err := files.ReadSettings(file)
	if err == nil { // PowerShell saves UTF-16 with a byte-order mark.
		b, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), b)
	}
	if err != nil {
		return "", Usagef("%s: %w", flag, err)
	}
	token := access.TrimToken(string(b))
	if token == "" || strings.ContainsAny(token, " \r\n") {
		return "", Usagef("%s %s: it must contain exactly one token", flag, file)
	}
	return token, nil
}
