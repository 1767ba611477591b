package frames

import (
	"io"
	"net"
	"strings"
	"time"

	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/tcp"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// An address may be reused by a node of another cluster, which would issue duplicate numbers. A
// server therefore rejects calls that carry another cluster's ID. It still answers route requests,
// so that clients can learn the new cluster ID after a restore.

// revision is the protocol version that this server reports in a Pong frame. A client must send
// only the frame kinds of that version, or the server closes the connection.
const revision = revisionCluster

// revisionCluster is the first protocol version with the Cluster frame. Older servers report 0.
const revisionCluster = 1

// Identity identifies a server, so that it can reject clients of other clusters.
type Identity interface {
	// ClusterID is empty until the stores have confirmed it.
	ClusterID() string
	// NodeName returns the name that the server reports to clients that call Identify.
	NodeName() string
	// SetVersion is the version of the routes of the server's own Set.
	SetVersion() uint64
}

// suspicionLasts is how long the server rejects route requests from an older client that seems to
// belong to another cluster. It exceeds the default lease, so that the other cluster has time to
// stop routing clients to this address.
const suspicionLasts = 4 * time.Second

// provenance records which cluster a connection's client appears to belong to. Only the
// connection's reading goroutine uses it.
type provenance struct {
	expected     string
	plausible    bool
	suspectSince time.Time
}

var (
	errUnidentified  = status.Refusef(seqpb.Code_CODE_NOT_READY, "this node has not learned its cluster ID from the stores yet")
	errForeignRoutes = status.Refusef(seqpb.Code_CODE_NOT_OWNER, "the caller's routes are newer than this node's, so they may belong to another cluster")
)

// checkCluster rejects requests that are meant for another cluster. Older clients send no cluster
// ID. Such a client is presumed to belong to another cluster if it connects with a newer route
// table than the server has.
func (c *ServerConn) checkCluster(kind Kind, setVersion uint64) error {
	p := &c.provenance
	switch {
	case c.Identity == nil, p.expected == "" && p.plausible:
		return nil
	case kind == GetRoutes || kind == WatchRoutes:
		if p.expected == "" && !p.suspectSince.IsZero() && time.Since(p.suspectSince) < suspicionLasts {
			return errForeignRoutes // the client would otherwise adopt this cluster's routes
		}
		p.plausible = true
		return nil
	}
	own := c.Identity.ClusterID()
	switch {
	case own == "":
		return errUnidentified
	case p.expected != "":
		return status.CheckCluster(own, p.expected)
	case setVersion > c.Identity.SetVersion():
		if p.suspectSince.IsZero() {
			p.suspectSince = time.Now()
		}
		return errForeignRoutes
	}
	p.plausible = setVersion != 0
	return nil
}

// ExpectCluster makes calls fail unless the node belongs to the expected cluster. Route requests
// are exempt. The id callback supplies the cluster ID for each request, or "" for any cluster.
// ExpectCluster must precede the first call.
func (c *Client) ExpectCluster(id func() string) { c.cluster = id }

// expectation is one connection's state for checking the cluster ID. conn.mu guards it.
type expectation struct {
	id           func() string
	serverChecks bool
	sent         string
	// server is the cluster ID that the server last reported.
	server string
}

// negotiate prepares a new connection for cluster ID checks, and closes it on failure. Older
// servers do not check the ID, so the client fetches their ID and checks it itself.
func (c *Client) negotiate(nc net.Conn) (e expectation, err error) {
	if e.id = c.cluster; e.id == nil {
		return e, nil
	}
	defer func() {
		if err == nil {
			err = nc.SetDeadline(time.Time{})
		}
		if err != nil {
			nc.Close()
		}
	}()
	h, _, err := exchange(nc, c.allowance, Append(nil, Ping, 0))
	if err != nil {
		return e, err
	}
	if e.serverChecks = h.Kind == Pong && h.Arg >= revisionCluster; e.serverChecks {
		return e, nil
	}
	var out []byte
	if c.token != nil {
		out = appendText(out, Login, c.token())
	}
	h, body, err := exchange(nc, c.allowance, Append(out, GetRoutes, 0))
	if err != nil {
		return e, err
	}
	var routes seqpb.RouteTable
	err = (&Call{reply: &routes}).outcome(h, body)
	e.server = routes.ClusterId
	return e, err
}

// pingIdentify is the Ping argument that requests the server's cluster ID and node name.
const pingIdentify = 1

// Identify asks the server of a new connection for its cluster ID and node name. It needs
// no login. Both are empty for a server at revision 0.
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

// expectClusterLocked sends the expected cluster ID ahead of a request if the ID has changed. If
// the server is too old to verify the ID, the client verifies it here instead.
func (f *conn) expectClusterLocked(kind Kind) error {
	e := &f.expect
	if e.id == nil {
		return nil
	}
	switch id := e.id(); {
	case e.serverChecks && id != e.sent:
		f.out, e.sent = appendText(f.out, Cluster, id), id
	case !e.serverChecks && kind != GetRoutes && kind != WatchRoutes:
		return status.CheckCluster(e.server, id)
	}
	return nil
}

// noteCluster records the server's cluster ID from a route table reply. A restore changes the ID,
// so the value from the handshake can become outdated.
func (f *conn) noteCluster(reply message) {
	if routes, ok := reply.(*seqpb.RouteTable); ok && routes.ClusterId != "" {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.expect.server = routes.ClusterId
	}
}

func appendText(b []byte, k Kind, text string) []byte {
	at := len(b)
	b = append(Begin(b, k, 0, 0), text...)
	Finish(b, at)
	return b
}
