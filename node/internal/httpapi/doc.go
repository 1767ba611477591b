// Package httpapi implements a node's HTTP/JSON API and the web console at /. openapi.json
// describes the API.
//
// The package only translates requests. Key operations go through the shared request pipeline and
// admin calls through the node's own RPC port, so every node serves every key under the same rules
// as the other protocols.
//
// guard.go rejects cross-site and DNS rebinding requests, so that a foreign web page cannot use a
// browser's network access.
package httpapi
