// Package node assembles a running node: a StoreSvr, an AllocSvr or both, with their RPC, HTTP and
// Redis ports. The binaries and package node/cluster both start nodes through it, so tests exercise
// the production wiring.
//
// An application embeds a node with [Create], [Start] and the methods of [Combined]. The package's other
// names serve this repository's binaries and tests, and change without notice.
//
// A graceful stop loses nothing. The node first releases its sections or leadership while it still
// answers and redirects callers, and only then closes its ports.
package node
