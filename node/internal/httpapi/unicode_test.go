package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestJSONKeysAreDecodedLosslesslyOrRejected(t *testing.T) {
	const refused = ""
	for encoded, want := range map[string]string{
		`müller`:       "müller",
		`m\u00fcller`:  "müller",
		`\ud83d\ude00`: "😀",
		`\\ud800`:      `\ud800`,
		`\ufffd`:       "\ufffd",
		"m\xfcller":    refused,
		`\ud800`:       refused,
		`\\\ud800`:     refused,
		`\ude00\ud83d`: refused,
		`\ud83d\u0041`: refused,
		`\ud83d\u`:     refused,
	} {
		var got struct{ Key string }
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(`{"key":"`+encoded+`"}`))
		if err := readJSON(r, &got); got.Key != want || (err != nil) != (want == refused) {
			t.Errorf("%q: key %q, error %v; want %q", encoded, got.Key, err, want)
		}
	}
}
