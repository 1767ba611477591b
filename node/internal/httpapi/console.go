package httpapi

import (
	"embed"
	"net/http"
	"strings"
)

// consoleFiles holds the console's static files. They need no build step, and contact only this
// node.
//
//go:embed console
var consoleFiles embed.FS

//go:embed console/index.html
var consolePage string

// pagePolicy is the Content-Security-Policy, which allows only the console's own files and requests
// to its own node. Style attributes are allowed because the console sets element sizes from data.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-inline'; img-src data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

func (a *API) serveConsole() {
	first := "overview"
	if a.cfg.Faults != nil {
		first = "try"
	}
	text := strings.Replace(consolePage, "{{first}}", first, 1)
	a.handle("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write([]byte(text))
	})
	a.handle("GET /console/", http.FileServerFS(consoleFiles).ServeHTTP)
}
