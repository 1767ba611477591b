package frames

import (
	"io"
	"net"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An address may be reused by a node of another cluster, which would issue duplicate numbers. A
// server therefore rejects calls that carry another cluster's ID. It still answers route requests,
// so that clients can learn the new cluster ID after a restore.

// revision is the protocol version that this server reports in a Pong frame. A client must send
// only the frame kinds of that version, or the server closes the connection.
const revision = 1

// Identity identifies a server, so that it can reject clients of other clusters.
type Identity interface {
	// ClusterID is empty until the stores have confirmed it.
	ClusterID() string
	// NodeName returns the name that the server reports to clients that call Identify.
	NodeName() string
	// Provisional reports whether the server's cluster may be an empty, closed one in the place of the real cluster.
	Provisional() bool
}

var (
	errUnidentified = status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not learned its cluster ID from the stores yet")
	errNoClusterID  = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT,
		"the client follows routes but names no cluster ID, so it could get another cluster's numbers: upgrade its SDK, or send a Cluster frame first")
)

// checkCluster rejects requests that are meant for another cluster. A client that names no cluster is served
// only if it sends no route version: routes could have led it to an address that another cluster has reused.
func (c *ServerConn) checkCluster(kind Kind, setVersion uint64) error {
	if c.Identity == nil || kind == GetRoutes || kind == WatchRoutes {
		return nil
	}
	own := c.Identity.ClusterID()
	switch {
	case own == "":
		return errUnidentified
	case c.expectedCluster == "" && setVersion != 0:
		return errNoClusterID
	}
	return status.CheckCluster(own, c.expectedCluster)
}

// ExpectCluster makes calls fail unless the node belongs to the expected cluster. Route requests
// are exempt. The id callback supplies the cluster ID for each request, or "" for any cluster.
// ExpectCluster must precede the first call.
func (c *Client) ExpectCluster(id func() string) { c.cluster = id }

const (
	// pingIdentify is the Ping argument that requests the server's Identity.
	pingIdentify = 1
	// replyProvisional is the argument of a provisional server's reply to that request.
	replyProvisional = 2
)

// Identified is what a server has said about its Identity.
type Identified struct {
	ClusterID, Node string
	Provisional     bool
}

// Identify asks the server of a new connection for its Identity. It needs no login.
func Identify(c net.Conn) (Identified, error) {
	if err := greet(c, nil); err != nil {
		return Identified{}, err
	}
	h, body, err := exchange(c, Begin(nil, Ping, pingIdentify, 0))
	clusterID, node, _ := strings.Cut(string(body), "\n")
	return Identified{ClusterID: clusterID, Node: node, Provisional: h.Arg == replyProvisional}, err
}

func (c *ServerConn) pong(ping Head) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch at := len(c.out); {
	case c.ended:
	case ping.Arg == pingIdentify && c.Identity != nil:
		var arg uint32
		if c.Identity.Provisional() {
			arg = replyProvisional
		}
		c.out = append(Begin(c.out, Reply, arg, ping.Number), c.Identity.ClusterID()+"\n"+c.Identity.NodeName()...)
		Finish(c.out, at)
	default:
		c.out = Begin(c.out, Pong, revision, ping.Number)
	}
}

// exchange writes frames and reads one, on a connection that carries no calls yet.
func exchange(c net.Conn, out []byte) (h Head, body []byte, err error) {
	head := make([]byte, HeadBytes)
	if err = c.SetDeadline(time.Now().Add(connectTimeout)); err == nil {
		_, err = c.Write(out)
	}
	if err == nil {
		_, err = io.ReadFull(c, head)
	}
	if err == nil {
		h, err = ParseHead(head)
	}
	if err == nil && h.Kind == End {
		err = errStoppedBefore
	}
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(c, int64(min(h.Len, replyBytesMax))))
	}
	return h, body, err
}

// sendClusterLocked sends the expected cluster ID ahead of a request if the ID has changed.
func (f *conn) sendClusterLocked() {
	if f.cluster == nil {
		return
	}
	if id := f.cluster(); id != f.sentCluster {
		f.out, f.sentCluster = appendText(f.out, Cluster, id), id
	}
}

func appendText(b []byte, k Kind, text string) []byte {
	at := len(b)
	b = append(Begin(b, k, 0, 0), text...)
	Finish(b, at)
	return b
}
