package httpapi

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// queryParameters lists the parameters of each route that has any besides "numbers".
var queryParameters = map[string][]string{
	"GET /v1/current": {"space", "key"},
	"GET /v1/diff":    {"space", "key", "last"},
	"GET /v1/gaps":    {"space", "key"},
	"GET /v1/route":   {"space", "key"},
	"GET /v1/watch":   {"space", "key", "heartbeat", "handover", "resume"},
	"POST /v1/watch":  {"heartbeat", "handover", "resume"},
	"GET /v1/top":     {"limit"},
	"GET /v1/events":  {"after", "limit"},
}

// parseQuery returns the query of a request to a route. It refuses every argument that the route would ignore, because
// a call that loses its space or its request ID uses the wrong counter, or allocates twice.
func parseQuery(r *http.Request, pattern string) (url.Values, error) {
	if r.Method != http.MethodPost && r.ContentLength != 0 {
		return nil, badRequest("a %s takes no body: put the arguments in the query string, or use POST", r.Method)
	}
	if r.URL.RawQuery == "" {
		return nil, nil
	}
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, badRequest("invalid query string: %.160v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		known := name == "numbers" || slices.Contains(queryParameters[pattern], name)
		switch {
		case !known && r.Method == http.MethodPost:
			return nil, badRequest("%.40s is in the query string: a POST takes its arguments in the JSON body", name)
		case !known:
			want := strings.Join(slices.Concat(queryParameters[pattern], []string{"numbers"}), ", ")
			return nil, badRequest("unknown query parameter %.40q: this route takes %s", name, want)
		case len(query[name]) > 1 && name != "key" && name != "last":
			return nil, badRequest("the query string has %s %d times: give it once", name, len(query[name]))
		}
	}
	return query, nil
}

// plainRoute builds a route that does not pass through the pipeline.
func plainRoute(method, path string, serve func(http.ResponseWriter, *http.Request) error) route {
	return route{method, path, func(w http.ResponseWriter, r *http.Request) error {
		if _, err := parseQuery(r, method+" "+path); err != nil {
			return err
		}
		return serve(w, r)
	}}
}
