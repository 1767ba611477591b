package httpapi

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestDecodeJSONAcceptsEachFormAndNamesAFieldOfTheWrongType(t *testing.T) {
	for body, want := range map[string]string{
		`{"request_id":"a\u0062","request_ids":[-12,"12",null]}`: `got "ab" ["-12" "12" ""] []`,
		`{"request_id":12345678901234567890123}`:                 `got "12345678901234567890123" [] []`,
		`{"request_id":null,"last":7}`:                           `got "" [] ["7"]`,
		`{"last":"7"}`:                                           `got "" [] ["7"]`,
		`{"last":[7,"8"]}`:                                       `got "" [] ["7" "8"]`,
		`{"keys":["a",1]}`:                                       "body: keys cannot be a JSON number",
		`{"request_id":true}`:                                    "body: request_id cannot be a JSON bool",
		`{"request_ids":[[]]}`:                                   "body: request_ids cannot be a JSON array",
		`{"request_id":1.5}`:                                     "body: request_id cannot be a JSON number",
		`{"n":1}{}`:                                              "want one object",
		`{"n":1}}`:                                               "want one object",
		`[]`:                                                     "want one object",
		``:                                                       "want one object",
		`{"requestid":"a"}`:                                      `unknown field "requestid"`,
		`{"request_id":"\ud800"}`:                                "UTF-8",
		`{"n":"x"}`:                                              "body: n cannot be a JSON string",
		`{"n":true}`:                                             "body: n cannot be a JSON bool",
		`{"last":{}}`:                                            "body: last cannot be a JSON object",
		`{"last":[1,true]}`:                                      "body: last cannot be a JSON bool",
	} {
		var q struct {
			Keys       []string    `json:"keys"`
			RequestID  idText      `json:"request_id"`
			RequestIDs []idText    `json:"request_ids"`
			N          json.Number `json:"n"`
			Last       numberList  `json:"last"`
		}
		err := decodeJSON([]byte(body), &q)
		got := fmt.Sprintf("got %q %q %q", q.RequestID, q.RequestIDs, q.Last)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", body, got, want)
		}
	}
}
