// Package certs creates and verifies the TLS certificates that identify nodes and users.
//
// Each certificate carries one identity as a URI: seqsvr://CLUSTER/node/NAME, seqsvr://CLUSTER/user/NAME, or
// seqsvr://CLUSTER/pool/NAME for all AllocSvrs of a pool. The cluster's certificate authority (CA) signs all kinds.
//
// Guarantees:
//   - A peer whose certificate is expired, signed by another CA or issued for another cluster
//     cannot connect, whatever other credentials it has.
//   - On connections between nodes, both ends must be nodes of this cluster.
//   - A pool's certificate is accepted at neither end of a connection between stores, nor from a store.
//   - Changed certificate files are reloaded for new connections, and open connections continue.
//     Invalid files are reported and ignored.
//
// Authorization is handled by package access. Host names are verified only by clients, which do not
// know the cluster's nodes.
package certs
