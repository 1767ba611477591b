package httpapi

import (
	"encoding/json"
	"regexp"
	"strings"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/dispatch"
)

// idText is a request ID in JSON. The string "42" and the integer 42 are the same ID.
type idText string

var jsonInteger = regexp.MustCompile(`^-?\d+$`)

func (t *idText) UnmarshalJSON(b []byte) error {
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

// setRequestIDs gives each item its ID from the body or, if the body has none, from the header.
func (x *exchange) setRequestIDs(q *allocRequest) (err error) {
	texts := q.RequestIDs
	switch {
	case texts != nil && q.RequestID != "":
		return badRequest("want either request_id or request_ids")
	case texts != nil && len(texts) != len(x.Items):
		return badRequest("%d request_ids for %d keys: give one each", len(texts), len(x.Items))
	case texts == nil && q.RequestID == "":
		if q.RequestID, err = x.idempotencyKey(); err != nil || q.RequestID == "" {
			return err
		}
		fallthrough
	case texts == nil:
		texts = []idText{q.RequestID}
	}
	ids := make([]dispatch.RequestID, len(texts))
	for i, text := range texts {
		if ids[i], err = client.ParseRequestID(string(text)); err != nil {
			return badRequest("request ID %d, %.80q: %v", i+1, text, err)
		}
	}
	for i := range x.Items {
		x.Items[i].ID = &ids[i%len(ids)]
	}
	return nil
}
