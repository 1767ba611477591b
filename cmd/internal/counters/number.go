package counters

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

var (
	// numberLike matches text that looks like a number, whether or not it is valid.
	numberLike = regexp.MustCompile(`^[-+]?\p{Nd}[\p{Nd}.,'\p{Zs}]*([eE][-+]?\d+)?$`)
	// notations maps each decimal separator to a pattern that captures a number's integer part,
	// fraction and exponent.
	notations = map[string]*regexp.Regexp{
		".": regexp.MustCompile(`^\+?(\d{1,40}|[1-9]\d{0,2}(?:[,'\p{Zs}]\d{3}){1,9})(?:\.(\d{1,40}))?(?:[eE]\+?(\d{1,2}))?$`),
		",": regexp.MustCompile(`^\+?(\d{1,40}|[1-9]\d{0,2}(?:[.'\p{Zs}]\d{3}){1,9})(?:,(\d{1,40}))?(?:[eE]\+?(\d{1,2}))?$`),
	}
	nonDigits = regexp.MustCompile(`\D`)

	errNotCounter = errors.New("is not an integer from 0 to 9223372036854775807")
)

// exactDigits is how many decimal digits a spreadsheet or a float64 stores without rounding.
const exactDigits = 15

// parseNumber's error messages have no subject, because the caller embeds them in a sentence.
func parseNumber(text, decimalMark string, roundUp bool) (int64, error) {
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 {
		return n, nil
	}
	var parts []string
	for mark, notation := range notations {
		m := notation.FindStringSubmatch(text)
		if m == nil || decimalMark != "" && mark != decimalMark || m[3] != "" && nonDigits.MatchString(m[1]) {
			continue
		}
		if parts != nil && parts[1] != m[1] {
			return 0, errors.New("may have a thousands separator or a decimal mark: pass --decimal-mark . or --decimal-mark ,")
		}
		parts = m
	}
	if parts == nil {
		return 0, errNotCounter
	}
	whole, fraction := nonDigits.ReplaceAllString(parts[1], ""), parts[2]
	exponent, _ := strconv.Atoi(parts[3])
	lostDigits := max(0, exponent-len(fraction))
	fraction += strings.Repeat("0", lostDigits)
	if strings.Trim(fraction[exponent:], "0") != "" {
		return 0, errNotCounter
	}
	n, _ := new(big.Int).SetString(whole+fraction[:exponent], 10)
	if fraction != "" {
		lostDigits = max(lostDigits, len(n.String())-exactDigits)
	}
	if lostDigits > 0 && n.IsInt64() {
		if !roundUp {
			return 0, errors.New("may be rounded: export all digits, or pass --round-up to continue above any value it can stand for")
		}
		n.Add(n, new(big.Int).Exp(big.NewInt(10), big.NewInt(int64(lostDigits)), nil))
	}
	if !n.IsInt64() {
		return 0, errNotCounter
	}
	return n.Int64(), nil
}
