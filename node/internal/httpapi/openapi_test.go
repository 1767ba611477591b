package httpapi_test

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/allocsvr/traffic"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/internal/httpapi"
)

func TestOpenAPIDocumentListsEveryRoute(t *testing.T) {
	var doc map[string]any
	if err := json.Unmarshal(httpapi.OpenAPI, &doc); err != nil {
		t.Fatal(err)
	}
	var described []string
	for path, item := range dig(doc, "paths") {
		for method := range item.(map[string]any) {
			described = append(described, strings.ToUpper(method)+" "+path)
		}
	}
	served := httpapi.Routes()
	slices.Sort(described)
	slices.Sort(served)
	if !slices.Equal(described, served) {
		t.Errorf("described:\n%q\nserved:\n%q", described, served)
	}
}

// A healthy node lists no slow entries, so the test of the responses seldom sees one.
func TestOpenAPIDocumentDescribesASlowEntry(t *testing.T) {
	var doc, entry map[string]any
	testenv.Must(t, json.Unmarshal(httpapi.OpenAPI, &doc))
	encoded, err := json.Marshal(traffic.Slow{
		Node: "a1", Protocol: "http", Operation: "alloc", User: "app", Space: "chat", Keys: 2, Result: "ok",
		TotalMS: 412.3, Cause: "stores", CausesMS: map[string]float64{"stores": 400, "other": 12.3},
	})
	testenv.Must(t, err)
	testenv.Must(t, json.Unmarshal(encoded, &entry))
	check(t, "a slow entry", doc, entry, dig(doc, "components", "schemas", "SlowEntry"))
}

func dig(v map[string]any, path ...string) map[string]any {
	for _, p := range path {
		v, _ = v[p].(map[string]any)
	}
	return v
}

// check validates a response against a schema. It supports the subset of JSON Schema that
// openapi.json uses.
func check(t *testing.T, name string, doc map[string]any, v any, schema map[string]any) {
	t.Helper()
	if why := mismatch(doc, v, schema); why != "" {
		t.Errorf("%s: the answer is not as described: %s", name, why)
	}
}

func mismatch(doc map[string]any, v any, schema map[string]any) string {
	if ref, ok := schema["$ref"].(string); ok {
		return mismatch(doc, v, dig(doc, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...))
	}
	if len(schema) == 0 {
		return "it is not described"
	}
	if one, ok := schema["oneOf"].([]any); ok {
		var why []string
		for _, s := range one {
			w := mismatch(doc, v, s.(map[string]any))
			if w == "" {
				return ""
			}
			why = append(why, w)
		}
		return strings.Join(why, "; ")
	}
	if values, ok := schema["enum"].([]any); ok {
		if !slices.Contains(values, v) {
			return "none of the values that are listed"
		}
		return ""
	}
	good := false
	switch x := v.(type) {
	case string:
		good = schema["type"] == "string"
	case bool:
		good = schema["type"] == "boolean"
	case float64:
		good = schema["type"] == "number" || schema["type"] == "integer" && x == math.Trunc(x)
	case []any:
		good = schema["type"] == "array"
		for _, item := range x {
			if why := mismatch(doc, item, dig(schema, "items")); why != "" {
				return why
			}
		}
	case map[string]any:
		good = schema["type"] == "object"
		required, _ := schema["required"].([]any)
		if condition, ok := dig(schema, "if")["required"].([]any); ok {
			branch := "else"
			if x[condition[0].(string)] != nil {
				branch = "then"
			}
			required, _ = dig(schema, branch)["required"].([]any)
		}
		for _, field := range required {
			if _, ok := x[field.(string)]; !ok {
				return "no " + field.(string)
			}
		}
		for field, value := range x {
			described := dig(schema, "properties", field)
			if described == nil {
				described = dig(schema, "additionalProperties")
			}
			if why := mismatch(doc, value, described); why != "" {
				return field + ": " + why
			}
		}
	}
	if !good {
		return "of another type"
	}
	return ""
}
