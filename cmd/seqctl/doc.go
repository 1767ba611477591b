// Command seqctl makes one-off calls and administers a cluster.
//
// Standard output carries only data, as a table or, with --output json, as one object per line.
// Errors go to stderr as "error: problem: remedy". The exit status is 0 for success, 1 for a
// failure and 2 for a usage error. Arguments are validated before any server is contacted, as far
// as possible, and a command with one malformed key sends no request at all.
//
// seqctl retries only calls that are idempotent or were certainly not executed.
//
// Each group of commands has its own package. Package app holds the shared code.
package main
