// Package admin implements a store's operator API: status, draining, Set membership, and the list
// of Sets.
//
// The package makes no decisions of its own. It validates a request, proposes a command, and
// reports the outcome. A follower rejects a request with the leader's address, and a Set without
// the directory redirects to the directory Set; only status is served by every node. The package
// also announces a member's changed addresses.
//
// Start reading at admin.go, where Service is composed of one type per subject.
package admin
