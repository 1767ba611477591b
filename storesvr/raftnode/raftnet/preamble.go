package raftnet

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// A connection between StoreSvrs begins with a handshake message (preamble) from each side, the
// caller's first. Raft traffic follows only if both sides accept. Data from another cluster or an
// unrelated client thus never reaches Raft.
const (
	preambleMagic   = "SEQRAFT\n"
	preambleVersion = 2
	// preambleMax is the maximum size of a handshake message, excluding its fixed header.
	preambleMax = 16 << 10
	// TextMax is the maximum length of each configured name, ID and address in a handshake message.
	TextMax = 255
)

// Preamble is the handshake message in which a node identifies itself before any Raft traffic.
type Preamble struct {
	Cluster string `json:"cluster"`
	Set     string `json:"set"`
	Node    string `json:"node"`
	// To is the ID of the intended recipient, or empty if the sender does not know it.
	To string `json:"to,omitempty"`
	// BootstrapID is the sender's bootstrap ID, or empty if it has none yet.
	BootstrapID string `json:"founding,omitempty"`
	// ClusterID is the ID of the sender's cluster, or empty if it has none yet.
	ClusterID string `json:"cluster_id,omitempty"`
	// Unborn is set if the sender's log is empty or has only the bootstrap entry.
	Unborn bool `json:"unborn,omitempty"`
	// InitialMembers lists the initial members with which the sender would bootstrap the Set, in order.
	// It is empty if the sender is not configured to bootstrap.
	InitialMembers []string `json:"founders,omitempty"`
	// FoundClosed requests that a newly bootstrapped Set stay out of service until it is restored.
	// Nodes forward the request to their peers until the Set is bootstrapped.
	FoundClosed bool `json:"found_closed,omitempty"`
	// Unverified is set from the sender's start until it knows that the Set's data was not rolled back
	// behind the backups in its bucket.
	Unverified bool `json:"unverified,omitempty"`
	// Members maps the members that the sender knows to their Raft addresses.
	Members map[string]string `json:"members,omitempty"`
	// Call is a random nonce that identifies this connection. To verify the sender's identity, the
	// recipient connects back and sends that nonce in the Asks field (caller.go).
	Call string `json:"call,omitempty"`
	Asks string `json:"asks,omitempty"`
	// Marks and Seen detect a node that was started from an old copy of its data directory. Marks
	// lists the recent versions of the sender's own directory. Seen is the newest version that the
	// recipient has ever reported to the sender.
	Marks disk.Marks `json:"marks,omitempty"`
	Seen  disk.Mark  `json:"seen"`
	// Page is the checksum from the sender's latest consistency check between replicas.
	Page *PageDigest `json:"page,omitempty"`
	// Idle is true if the sender has not joined the Raft group or accepted data from a leader yet.
	// Peers then do not record its data version, so an operator who replaced its data directory by
	// mistake can still put the original back.
	Idle bool `json:"idle,omitempty"`
	// MaxVersion is the highest cluster version that the sender's binary supports; 0 means 1.
	MaxVersion uint32 `json:"max_version,omitempty"`
	// RequestsMax is how many request IDs fit the sender's memory, or 0 if it does not say.
	RequestsMax uint64 `json:"requests_max,omitempty"`
	// Refused is the reason why the sender rejects the connection, or empty if it accepts.
	Refused string `json:"refused,omitempty"`
}

func (p *Preamble) encode() ([]byte, error) {
	text, err := json.Marshal(p)
	if err != nil {
		return nil, err
	}
	if len(text) > preambleMax {
		return nil, fmt.Errorf("preamble of %d bytes, at most %d are allowed: are there too many peers?", len(text), preambleMax)
	}
	b := binary.BigEndian.AppendUint16([]byte(preambleMagic), preambleVersion)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(text))), text...), nil
}

func readPreamble(r io.Reader) (p Preamble, err error) {
	head := make([]byte, len(preambleMagic)+4)
	if _, err := io.ReadFull(r, head); err != nil {
		return p, err
	}
	if string(head[:len(preambleMagic)]) != preambleMagic {
		return p, errors.New("it is not a seqsvr Raft connection")
	}
	numbers := head[len(preambleMagic):]
	if v := binary.BigEndian.Uint16(numbers); v != preambleVersion {
		return p, fmt.Errorf("protocol version %d, this node speaks %d", v, preambleVersion)
	}
	length := int(binary.BigEndian.Uint16(numbers[2:]))
	if length > preambleMax {
		return p, fmt.Errorf("it has %d bytes, at most %d are allowed", length, preambleMax)
	}
	text := make([]byte, length)
	if _, err := io.ReadFull(r, text); err != nil {
		return p, err
	}
	return p, json.Unmarshal(text, &p)
}

// Disagrees returns an error if a peer's handshake is incompatible with this node's, for example
// because it names another cluster.
func (p *Preamble) Disagrees(in *Preamble) error {
	switch {
	case in.Cluster != p.Cluster:
		return fmt.Errorf("it belongs to cluster %q, this node to %q", in.Cluster, p.Cluster)
	case in.Set != p.Set:
		return fmt.Errorf("it belongs to set %q, this node to %q", in.Set, p.Set)
	case in.Node == "":
		return errors.New("its preamble has no node ID")
	case in.Node == p.Node:
		return fmt.Errorf("it is named %q, as this node is: give each machine its own node's configuration", in.Node)
	case in.To != "" && in.To != p.Node:
		return fmt.Errorf("it wants %q, this node is %q", in.To, p.Node)
	case in.BootstrapID != "" && p.BootstrapID != "" && in.BootstrapID != p.BootstrapID:
		return fmt.Errorf("%s has bootstrap ID %s of set %q, and %s has %s: the Set was bootstrapped twice. Decide "+
			"which one to keep, stop the stores of the other one, and move their directories away", in.Node, in.BootstrapID, in.Set, p.Node, p.BootstrapID)
	}
	return nil
}

// Host is the local node's side of the connection handshake.
type Host interface {
	// Preamble returns the handshake message to send to the node with the given ID.
	Preamble(to string) Preamble
	// Meet processes a peer's handshake message, and returns an error if the connection must be
	// rejected.
	Meet(Preamble) error
	// Whereabouts returns the Raft addresses at which a node may be found. The second result is
	// true if connections from unknown nodes are accepted.
	Whereabouts(node string) (at []string, open bool)
	// NodeAt returns the ID of the member with the given Raft address, or "".
	NodeAt(addr string) string
}

// Introducer is implemented by Raft transports that begin each connection with a Preamble
// handshake.
type Introducer interface {
	// SetHost sets the Host that handles handshakes. No connection succeeds before it is called.
	SetHost(Host)
	// Visit connects to a node only to exchange handshake messages, and returns the node's message.
	Visit(node, raftAddr string) (Preamble, error)
}

// Answer processes a caller's handshake message and returns the reply, which includes the reason
// for any rejection.
func Answer(h Host, caller Preamble) (Preamble, error) {
	err := h.Meet(caller)
	p := h.Preamble(caller.Node)
	if err != nil {
		p.Refused = err.Error()
	}
	return p, err
}

// PageDigest is a store's checksum of a page of keys.
type PageDigest struct {
	// Index is the Raft log index at which the keys were read.
	Index uint64 `json:"index"`
	// Sum is the checksum of the keys' records and the Set's metadata, or 0 if they cannot be read.
	Sum uint64 `json:"sum"`
}
