package raftnet

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/seqsvr/seqsvr/storesvr/disk"
)

// A connection between StoreSvrs begins with a preamble from each side, the caller's
// first. Raft's own bytes follow only when both agree: a peer of another cluster, or
// anything else that finds the port, never reaches Raft's decoder.
const (
	preambleMagic   = "SEQRAFT\n"
	preambleVersion = 2
	// preambleMax bounds what follows magic, version and length.
	preambleMax = 16 << 10
	// TextMax bounds each text that the configuration gives for a preamble: names, ids and addresses.
	TextMax = 255
)

// Preamble is what a node says of itself before Raft says a word.
type Preamble struct {
	Cluster string `json:"cluster"`
	Set     string `json:"set"`
	Node    string `json:"node"`
	// To is whom it believes to speak to; empty if it does not know.
	To string `json:"to,omitempty"`
	// Founding is the life of the Set that it is of; empty if it is of none yet.
	Founding string `json:"founding,omitempty"`
	// Unborn: its log is empty, or has only the entry that founds a group.
	Unborn bool `json:"unborn,omitempty"`
	// Founders are the nodes with which it would found the Set, in order; none if it would not.
	Founders []string `json:"founders,omitempty"`
	// FoundClosed: the Set is not bootstrapped yet, and this node or one it has met wants it to start closed.
	FoundClosed bool `json:"found_closed,omitempty"`
	// Members of the group that it knows, with their Raft addresses.
	Members map[string]string `json:"members,omitempty"`
	// Call is a word for this one call. Asks is the word of a call that came in the name of
	// the node which is asked, and which is to say whether it is its own (caller.go).
	Call string `json:"call,omitempty"`
	Asks string `json:"asks,omitempty"`
	// Marks are those of its directory, Seen is the last one that it was told by the other side.
	Marks disk.Marks `json:"marks,omitempty"`
	Seen  disk.Mark  `json:"seen"`
	// Page is what it has of the page of keys that was compared last.
	Page *PageDigest `json:"page,omitempty"`
	// Idle: nothing that the directory has can count yet. Nobody needs to remember its marks, and the
	// directory that the node had before, if it is put back, is still the newest.
	Idle bool `json:"idle,omitempty"`
	// MaxVersion is the highest cluster version that its binary supports; 0 means 1.
	MaxVersion uint32 `json:"max_version,omitempty"`
	// Refused says why there is to be no connection; empty: there is.
	Refused string `json:"refused,omitempty"`
}

// PreambleError says why a connection between StoreSvrs was refused.
type PreambleError struct {
	// Peer is the other end's address.
	Peer   string
	Reason string
	Err    error
}

func (e *PreambleError) Error() string {
	s := fmt.Sprintf("raft connection with %s refused: %s", e.Peer, e.Reason)
	if e.Err != nil {
		s += ": " + e.Err.Error()
	}
	return s
}

func (e *PreambleError) Unwrap() error { return e.Err }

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

// readPreamble reads no more than preambleMax allows, whatever the peer sends.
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

// Disagrees says why the sender of in is nobody whom this node has to do with.
func (p *Preamble) Disagrees(in *Preamble) error {
	switch {
	case in.Cluster != p.Cluster:
		return fmt.Errorf("it belongs to cluster %q, this node to %q", in.Cluster, p.Cluster)
	case in.Set != p.Set:
		return fmt.Errorf("it belongs to set %q, this node to %q", in.Set, p.Set)
	case in.Node == "":
		return errors.New("it does not say who it is")
	case in.Node == p.Node:
		return fmt.Errorf("it says that it is %q, as this node is", in.Node)
	case in.To != "" && in.To != p.Node:
		return fmt.Errorf("it wants %q, this node is %q", in.To, p.Node)
	case in.Founding != "" && p.Founding != "" && in.Founding != p.Founding:
		return fmt.Errorf("%s has bootstrap ID %s of set %q, and %s has %s: the Set was bootstrapped twice. Decide "+
			"which one to keep, stop the stores of the other one, and move their directories away", in.Node, in.Founding, in.Set, p.Node, p.Founding)
	}
	return nil
}

// Host is a node as the others meet it.
type Host interface {
	// Preamble is what it says to another node.
	Preamble(to string) Preamble
	// Meet hears what another node says, and answers why it has nothing to do with it.
	Meet(Preamble) error
	// Whereabouts are the Raft addresses at which a node may be; open: others are heard, too.
	Whereabouts(node string) (at []string, open bool)
	// NodeAt is the id of the member with a Raft address; empty if it is not known.
	NodeAt(addr string) string
}

// Introducer is what a transport does beside Raft's calls: its connections begin with
// preambles.
type Introducer interface {
	// SetHost says who speaks. Before, there are no connections.
	SetHost(Host)
	// Visit exchanges preambles with a node, and nothing else.
	Visit(node, raftAddr string) (Preamble, error)
}

// Answer is what a host says to a caller, with the reason if it refuses.
func Answer(h Host, caller Preamble) (Preamble, error) {
	err := h.Meet(caller)
	p := h.Preamble(caller.Node)
	if err != nil {
		p.Refused = err.Error()
	}
	return p, err
}

// PageDigest is what a store has on a page of keys.
type PageDigest struct {
	// Index of the entry after which it was so.
	Index uint64 `json:"index"`
	// Sum is of the records and of the meta state; 0: they cannot be read.
	Sum uint64 `json:"sum"`
}
