package httpapi

import (
	"embed"
	"io/fs"
	"net/http"
	"strings"
)

// consoleFiles holds the console's static files. They need no build step, and contact only this
// node.
//
//go:embed console
var consoleFiles embed.FS

// pagePolicy is the Content-Security-Policy, which allows only the console's own files and requests
// to its own node. Style attributes are allowed because the console sets element sizes from data.
const pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; style-src-attr 'unsafe-inline'; img-src data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

func (a *API) serveConsole() {
	files, err := fs.Sub(consoleFiles, "console")
	if err != nil {
		panic(err)
	}
	page, err := fs.ReadFile(files, "index.html")
	if err != nil {
		panic(err)
	}
	first := "overview"
	if a.cfg.Faults != nil {
		first = "try"
	}
	text := strings.Replace(string(page), "{{first}}", first, 1)
	a.handle("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		_, _ = w.Write([]byte(text))
	})
	a.handle("GET /console/", http.StripPrefix("/console/", http.FileServerFS(files)).ServeHTTP)
}
