package frames

import (
	"io"
	"net"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/wire/tcp"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An address may be reused by a node of another cluster, which would issue duplicate numbers. A
// server therefore rejects calls that carry another cluster's ID. It still answers route requests,
// so that clients can learn the new cluster ID after a restore.

// revision is the protocol version that this server reports in a Pong frame. A client must send
// only the frame kinds of that version, or the server closes the connection.
const revision = revisionCluster

// revisionCluster is the first protocol version with the Cluster frame.
const revisionCluster = 1

// Identity identifies a server, so that it can reject clients of other clusters.
type Identity interface {
	// ClusterID is empty until the stores have confirmed it.
	ClusterID() string
	// NodeName returns the name that the server reports to clients that call Identify.
	NodeName() string
}

var (
	errUnidentified = status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not learned its cluster ID from the stores yet")
	errNoClusterID  = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT,
		"the client follows routes but names no cluster ID, so it could get another cluster's numbers: upgrade its SDK, or send a Cluster frame first")
	errNoClusterCheck = status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT, "the node is too old to check the cluster ID: upgrade the cluster")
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

// requireClusterCheck closes a new connection unless its server knows the Cluster frame.
func (c *Client) requireClusterCheck(nc net.Conn) error {
	h, _, err := exchange(nc, c.allowance, Append(nil, Ping, 0))
	switch {
	case err != nil:
	case h.Kind != Pong:
		err = &MalformedError{Reason: "the answer to a Ping is not a Pong"}
	case h.Arg < revisionCluster:
		err = errNoClusterCheck
	default:
		err = nc.SetDeadline(time.Time{})
	}
	if err != nil {
		nc.Close()
	}
	return err
}

// pingIdentify is the Ping argument that requests the server's cluster ID and node name.
const pingIdentify = 1

// Identify asks the server of a new connection for its cluster ID and node name. It needs
// no login.
func Identify(c net.Conn) (clusterID, node string, err error) {
	if err := greet(c, nil); err != nil {
		return "", "", err
	}
	_, body, err := exchange(c, nil, Begin(nil, Ping, pingIdentify, 0))
	clusterID, node, _ = strings.Cut(string(body), "\n")
	return clusterID, node, err
}

func (c *ServerConn) pong(ping Head) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch at := len(c.out); {
	case c.ended:
	case ping.Arg == pingIdentify && c.Identity != nil:
		c.out = append(Begin(c.out, Reply, 0, ping.Number), c.Identity.ClusterID()+"\n"+c.Identity.NodeName()...)
		Finish(c.out, at)
	default:
		c.out = Begin(c.out, Pong, revision, ping.Number)
	}
}

// exchange writes frames and reads one, on a connection that carries no calls yet.
func exchange(c net.Conn, allowance *tcp.Allowance, out []byte) (h Head, body []byte, err error) {
	head := make([]byte, HeadBytes)
	if err = c.SetDeadline(time.Now().Add(allowance.Extend(connectTimeout))); err == nil {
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
