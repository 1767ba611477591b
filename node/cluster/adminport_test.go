package cluster

import (
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
)

// wildcardListener pretends to listen on all interfaces, but is reachable only from this machine.
type wildcardListener struct{ net.Listener }

func (l wildcardListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4zero, Port: l.Listener.Addr().(*net.TCPAddr).Port}
}

func TestClientPortServesAdminRPCsOnlyOnLoopbackOrIfEnabled(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const ok, unimplemented = "0", "12"
	for name, tc := range map[string]struct {
		public  bool
		setting *bool
		want    string
	}{
		"loopback":           {false, nil, ok},
		"loopback, disabled": {false, new(false), unimplemented},
		"public":             {true, nil, unimplemented},
		"public, enabled":    {true, new(true), ok},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := start(t, Options{Stores: 1, Allocs: 1, Alloc: func(a *node.AllocConfig) {
				a.AdminOnRPC = tc.setting
				if tc.public {
					var err error
					if a.Admin, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
						t.Error(err)
					}
					a.RPC = wildcardListener{a.RPC}
				}
			}})
			for method, want := range map[string]string{"Admin/Status": tc.want, "SetAdmin/SetList": tc.want, "Control/Top": tc.want, "Peer/TakeWindow": unimplemented} {
				if got := grpcStatusOf(t, c.Endpoints().RPC, method); got != want {
					t.Errorf("%s: gRPC status %q, want %s", method, got, want)
				}
			}
		})
	}
}

// grpcStatusOf sends an empty request as a plain gRPC client, which does not look up the admin port.
func grpcStatusOf(t *testing.T, addr, method string) string {
	t.Helper()
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{Protocols: &protocols}
	defer transport.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/seqsvr.v1."+method, bytes.NewReader(make([]byte, 5)))
	must(t, err)
	req.Header.Set("Content-Type", "application/grpc")
	resp, err := transport.RoundTrip(req)
	must(t, err)
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.Header.Get("Grpc-Status") + resp.Trailer.Get("Grpc-Status")
}
