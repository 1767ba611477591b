// Package operations implements the seqctl commands that inspect and change a running cluster:
// status, nodes, spaces, Sets, migrations between Sets, and the cutover from Redis.
package operations
