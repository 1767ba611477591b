package rpc

import (
	"testing"
	"time"

	"golang.org/x/net/http2"
)

func TestKeepalivePingsAreAnswered(t *testing.T) {
	f := start(t, Options{})
	for _, withStream := range []bool{false, true} {
		h := dialH2(t, f.addr)
		if withStream {
			h.open(t, "/seqsvr.v1.Seq/WatchRoutes")
		}
		for i := range 10 { // by default, a gRPC server disconnects after the third ping
			time.Sleep(time.Millisecond)
			if err := h.WritePing(false, [8]byte{}); err != nil {
				t.Fatal(err)
			}
			for acked := false; !acked; {
				frame, err := h.ReadFrame()
				if err != nil || frame.Header().Type == http2.FrameGoAway {
					t.Fatalf("ping %d, open stream %v: %v, %v", i, withStream, frame, err)
				}
				acked = frame.Header().Type == http2.FramePing
			}
		}
		h.c.Close()
	}
}
