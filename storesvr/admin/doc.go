// Package admin implements a store's operator API: status, draining, Set membership, and the list
// of Sets. It also tells the leader when this store's addresses have changed.
//
// The package makes no decisions of its own. It validates a request, proposes a command, and
// reports the outcome. Every store serves status requests. For other requests, a follower redirects
// the caller to the leader. Cluster-wide requests are redirected to the directory Set.
//
// Start reading at admin.go. Each other file has one group of operations.
package admin
