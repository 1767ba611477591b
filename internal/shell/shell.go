// Package shell prepares text for the commands that messages advise, which operators paste into a shell.
package shell

import (
	"regexp"
	"strings"
)

var plainWord = regexp.MustCompile(`^[\w./:@%+=,-]+$`)

// Quote returns one word that a POSIX shell reads as the given text.
func Quote(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
