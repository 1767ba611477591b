package counters

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Options.KeyFormat accepts these values.
const (
	textKeys    = "text"
	integerKeys = "integer"
	escapedKeys = "escaped"
)

// Options.Blanks accepts these values.
const (
	keepBlanks = "keep"
	trimBlanks = "trim"
)

var (
	// reformatted matches an integer ID that a spreadsheet or data frame has reformatted, such as
	// 42.0 or 1.2E+15.
	reformatted = regexp.MustCompile(`^-?(\d+[.,]0+|\d[eE]\+\d+|\d[.,]\d+[eE]\+?\d+|[1-9]\d{0,2}([,'\p{Zs}]\d{3})+(\.0+)?|[1-9]\d{0,2}(\.\d{3}){1,2})$`)
	// artifact matches placeholders for missing values, such as NULL, and spreadsheet text markup,
	// such as ="42".
	artifact = regexp.MustCompile(`^(NULL|\\N|NaN|#N/A|#[A-Z/0]+[!?]|=".*"|'\d+|'+[-+=@].*)$`)
	// formula matches keys that a spreadsheet would evaluate as a formula. Writer prefixes them
	// with an apostrophe, except for negative integers.
	formula  = regexp.MustCompile(`^'*(\s*[-+=@]|[\t\r])`)
	negative = regexp.MustCompile(`^-\d+$`)
	// fingerprintLike matches HEX@SPACE, also after a change of case, or with stray quotes or spaces.
	fingerprintLike = regexp.MustCompile(`^\W*[[:xdigit:]]{32}@([\w.-]+)\W*$`)

	// unescape decodes the backslash escapes of mysql --batch and PostgreSQL's COPY.
	unescape = strings.NewReplacer(`\\`, `\`, `\t`, "\t", `\n`, "\n", `\r`, "\r", `\0`, "\x00", `\b`, "\b", `\f`, "\f", `\v`, "\v")
)

// TakesKeysLiterally reports whether the user has said that keys mean what they say, however odd they look.
func (o Options) TakesKeysLiterally() bool {
	return o.KeyFormat == textKeys || o.KeyFormat == escapedKeys
}

// LiteralFlag returns the flag to advise for a key that only looks odd. The flag applies to all keys, so it must
// not turn off the decoding that a tab-separated file may need.
func (r *Reader) LiteralFlag() string {
	if r.delimiter == "\t" || r.isList() {
		return "--key-format escaped for the output of mysql -B or COPY, and otherwise --key-format text"
	}
	return "--key-format text"
}

// keepsBlanks reports whether the user has said so, or the file is from a tool that neither pads nor quotes its keys.
func (r *Reader) keepsBlanks() bool {
	o := &r.options
	return o.Blanks == keepBlanks || o.Blanks == "" && r.isFromMySQL()
}

func (r *Reader) isFromMySQL() bool { return r.options.KeyFormat == escapedKeys && r.delimiter == "\t" }

// isPlain reports whether a key is all digits or starts with a lowercase letter. Such a key matches
// neither reformatted nor artifact, which would take a fifth of the time to read a file.
func isPlain(key string) bool {
	onlyDigits := strings.TrimLeft(key, "0123456789") == ""
	return onlyDigits || ('a' <= key[0] && key[0] <= 'z')
}

// spaceOfFingerprint returns the space in a key that looks like a fingerprint, and otherwise "".
func spaceOfFingerprint(key string) string {
	if !strings.Contains(key, "@") { // This spares most keys the slower match.
		return ""
	}
	if m := fingerprintLike.FindStringSubmatch(key); m != nil {
		return m[1]
	}
	return ""
}

func isDamage(r rune) bool {
	return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == '\u200b' || r == '\ufeff' || r == '\ufffd'
}

// parseKey returns the key in a cell. It rejects a key that the exporting tool has probably
// altered. Importing it would advance the wrong counter, and leave the right one to restart at 1.
func (r *Reader) parseKey(c cell, exact bool) (string, error) {
	key, format := c.text, r.options.KeyFormat
	if r.keepsBlanks() && !c.quoted {
		key = c.written
	}
	plain := isPlain(key)
	isReformatted := !plain && reformatted.MatchString(key)
	switch {
	case exact && formula.MatchString(key):
		return strings.TrimPrefix(key, "'"), nil
	case exact, key == "" && c.quoted && r.keysOnly:
		return key, nil
	case key == "" && c.isPadded():
		return "", fmt.Errorf("the key is empty, or is the blanks %+.60q: %s", c.written, r.blanksRemedy())
	case key == "":
		return "", errors.New("the key is empty")
	case format == textKeys:
		return key, nil
	case format == escapedKeys && key == `\N`:
		return "", errors.New(`the key is \N, which stands for a missing value: correct the row, or remove it`)
	case format == escapedKeys:
		return unescape.Replace(key), nil
	case !plain && artifact.MatchString(key):
		return "", fmt.Errorf("key %.60q looks like a missing value or spreadsheet markup: correct it, or pass %s", key, r.LiteralFlag())
	case len(key) > 1 && key[0] == '\'' && key[len(key)-1] == '\'':
		return "", fmt.Errorf("key %.60q is in SQL quotes: export it as CSV, or if they belong to it, pass %s", key, r.LiteralFlag())
	case isReformatted && format == integerKeys:
		digits := strings.TrimPrefix(key, "-")
		n, err := parseNumber(digits, r.options.DecimalMark, false)
		if err != nil {
			return "", fmt.Errorf("key %.60q is not an exact integer: export all digits, or check --decimal-mark", key)
		}
		return strings.TrimSuffix(key, digits) + strconv.FormatInt(n, 10), nil
	case isReformatted:
		return "", fmt.Errorf("key %.60q looks like a reformatted integer: pass --key-format integer to convert it; "+
			"to keep it, pass %s", key, r.LiteralFlag())
	case (r.delimiter == "\t" || format == "" && r.isList()) && unescape.Replace(key) != key:
		return "", fmt.Errorf("key %.60q may contain backslash escapes: pass --key-format escaped for mysql -B or COPY, or --key-format text", key)
	case !r.lines.binary && strings.ContainsFunc(key, isDamage):
		return "", fmt.Errorf("key %+.60q has an invisible or undecodable character: check --encoding, or pass %s", key, r.LiteralFlag())
	case c.quoted && r.quotesUnusual && !r.explainsQuotes(key):
		return "", fmt.Errorf("key %.60q is in quotes, unlike other keys: pass --no-quotes if they belong to it, or --key-format text", key)
	}
	return key, nil
}

// explainsQuotes reports whether a key needs quotes in CSV. It returns false if the key contains
// both a delimiter and a line break, because that is probably two rows joined by stray quotes.
func (r *Reader) explainsQuotes(key string) bool {
	if strings.Contains(key, r.delimiter) {
		return !strings.ContainsAny(key, "\r\n")
	}
	return strings.ContainsAny(key, "\",\r\n") || key != strings.TrimSpace(key)
}
