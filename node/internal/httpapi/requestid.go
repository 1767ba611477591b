package httpapi

import (
	"bytes"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/client"
)

// idText is a request ID in JSON. The string "42" and the integer 42 are the same ID.
type idText string

var jsonInteger = regexp.MustCompile(`^-?\d+$`)

func (t *idText) UnmarshalJSON(b []byte) error {
	// The decoder has validated b, so a string without escapes needs no second pass.
	if b[0] == '"' && bytes.IndexByte(b, '\\') < 0 {
		*t = idText(b[1 : len(b)-1])
		return nil
	}
	if jsonInteger.Match(b) {
		*t = idText(b)
		return nil
	}
	return json.Unmarshal(b, (*string)(t))
}

// structuredString matches a quoted header string as defined by RFC 8941.
var (
	structuredString = regexp.MustCompile(`^"((?:[^"\\]|\\["\\])*)"$`)
	unescapeString   = strings.NewReplacer(`\"`, `"`, `\\`, `\`)
)

// idempotencyKey returns the value of the Idempotency-Key header, or "" if there is none. The value
// may be bare, or quoted as the IETF draft specifies.
func (x *exchange) idempotencyKey() (idText, error) {
	values := x.r.Header.Values("Idempotency-Key")
	if len(values) == 0 {
		return "", nil
	}
	text := values[0]
	m := structuredString.FindStringSubmatch(text)
	if m != nil {
		text = unescapeString.Replace(m[1])
	}
	if len(values) > 1 || text == "" || m == nil && text[0] == '"' {
		return "", badRequest(`Idempotency-Key: want one header with one non-empty value, such as "order-17"`)
	}
	return idText(text), nil
}

// requestIDs returns a function that gives each key its ID, or nil: from the body or, if the body
// has none, from the header.
func (x *exchange) requestIDs(q *allocRequest) (func(i int) (*dispatch.RequestID, error), error) {
	switch {
	case q.RequestIDs != nil && q.RequestID != "":
		return nil, badRequest("want either request_id or request_ids")
	case q.RequestIDs != nil && len(q.RequestIDs) != len(x.keys):
		return nil, badRequest("%d request_ids for %d keys: give one each", len(q.RequestIDs), len(x.keys))
	case q.RequestIDs != nil:
		return func(i int) (*dispatch.RequestID, error) { return parseRequestID(i, q.RequestIDs[i]) }, nil
	}
	var shared *dispatch.RequestID
	var err error
	text := q.RequestID
	if text == "" {
		text, err = x.idempotencyKey()
	}
	if text != "" {
		if key, found := repeated(x.keys); found {
			return nil, badRequest("key %.160q appears twice with one request ID, so both would get the same numbers: "+
				"list the key once with a larger count, or give each entry its own ID in request_ids", key)
		}
		shared, err = parseRequestID(0, text)
	}
	return func(int) (*dispatch.RequestID, error) { return shared, nil }, err
}

// repeated returns the first key that appears twice. Each key has only one spelling.
func repeated(keys []string) (key string, found bool) {
	seen := make(map[string]bool, len(keys))
	for _, key := range keys {
		if seen[key] {
			return key, true
		}
		seen[key] = true
	}
	return "", false
}

func parseRequestID(i int, text idText) (*dispatch.RequestID, error) {
	id, err := client.ParseRequestID(string(text))
	if err != nil {
		return nil, badRequest("request ID %d, %.80q: %v", i+1, text, err)
	}
	return &id, nil
}
