package terms

import "strings"

// A pool is a group of interchangeable AllocSvrs that share a certificate and a DNS name, the pool's common name. The
// node name of a member is MEMBER@COMMON_NAME. No other node can have such a name, because a label has no "@".

// MemberName returns the node name of a member of a pool.
func MemberName(member, pool string) string { return member + "@" + pool }

// PoolOf returns the common name of a node's pool, or "" if the node is no member of a pool.
func PoolOf(node string) string {
	_, pool, _ := strings.Cut(node, "@")
	return pool
}
