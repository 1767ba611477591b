package access

import "fmt"

// Role is a level of permissions. Each role includes the permissions of all lower roles.
type Role uint8

const (
	// Open is the role of every caller, including callers that have not logged in.
	Open Role = iota
	// Read is the role that may read counters and the cluster's status.
	Read
	// Allocate is the role that may also allocate numbers.
	Allocate
	// Operate is the role that may also drain nodes, migrate key ranges and advance counters.
	Operate
	// Admin is the role that may also manage users and the cluster's membership.
	Admin
	// Node is reserved for nodes of the cluster and cannot be given to a user.
	Node
)

var roleNames = [...]string{Open: "open", Read: "read", Allocate: "allocate", Operate: "operate", Admin: "admin", Node: "node"}

func (r Role) String() string {
	if int(r) < len(roleNames) {
		return roleNames[r]
	}
	return fmt.Sprintf("role(%d)", uint8(r))
}

// ParseRole parses a role name: "read", "allocate", "operate" or "admin".
func ParseRole(text string) (Role, error) {
	for r := Read; r <= Admin; r++ {
		if r.String() == text {
			return r, nil
		}
	}
	return 0, fmt.Errorf("role %q: want read, allocate, operate or admin", text)
}
