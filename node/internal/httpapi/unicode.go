package httpapi

import (
	"bytes"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// isUnicode reports whether JSON text decodes without loss. encoding/json replaces invalid
// UTF-8 and unpaired surrogates with U+FFFD, which would make different keys share a counter.
func isUnicode(text []byte) bool {
	if !utf8.Valid(text) {
		return false
	}
	const unitLen = len(`\uXXXX`)
	for {
		at := bytes.IndexByte(text, '\\')
		if at < 0 || at+1 == len(text) {
			return true
		}
		text = text[at:]
		switch first := escapedUnit(text); {
		case !utf16.IsSurrogate(first):
			text = text[2:]
		case utf16.DecodeRune(first, escapedUnit(text[unitLen:])) == utf8.RuneError:
			return false
		default:
			text = text[2*unitLen:]
		}
	}
}

// escapedUnit returns the UTF-16 code unit of a leading \uXXXX, or 0.
func escapedUnit(text []byte) rune {
	digits, ok := bytes.CutPrefix(text, []byte(`\u`))
	if !ok || len(digits) < 4 {
		return 0
	}
	unit, _ := strconv.ParseUint(string(digits[:4]), 16, 16)
	return rune(unit)
}
