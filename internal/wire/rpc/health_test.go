package rpc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func askHealth(t *testing.T, addr, method, service string) *http.Response {
	t.Helper()
	h := &http.Transport{Protocols: new(http.Protocols)}
	h.Protocols.SetUnencryptedHTTP2(true)
	t.Cleanup(h.CloseIdleConnections)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	t.Cleanup(cancel)
	body := framed(appendField(nil, 1, []byte(service)))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+addr+"/grpc.health.v1.Health/"+method, bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("TE", "trailers")
	rep, err := h.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { rep.Body.Close() })
	return rep
}

func statusOf(t *testing.T, rep *http.Response) string {
	t.Helper()
	if _, err := io.Copy(io.Discard, rep.Body); err != nil {
		t.Fatal(err)
	}
	return rep.Header.Get("Grpc-Status") + rep.Trailer.Get("Grpc-Status")
}

func TestHealthFollowsReadiness(t *testing.T) {
	testenv.Slow(t)
	var down atomic.Bool
	s, err := Listen("127.0.0.1:0", Services{Seq: newFakeSeq()}, Options{Ready: func() error {
		if down.Load() {
			return errors.New("no session")
		}
		return nil
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Stop(context.Background()) }()
	addr := s.Addr().String()
	serving, not, unknown := []byte{1 << 3, healthServing}, []byte{1 << 3, healthNotServing}, []byte{1 << 3, healthUnknown}

	watch := askHealth(t, addr, "Watch", "seqsvr.v1.Seq")
	if got := readFramed(t, watch.Body); !bytes.Equal(got, serving) {
		t.Errorf("Watch: %v", got)
	}
	for _, now := range []struct {
		down bool
		want []byte
	}{{false, serving}, {true, not}, {false, serving}} {
		down.Store(now.down)
		for _, service := range []string{"", "seqsvr.v1.Seq"} {
			rep := askHealth(t, addr, "Check", service)
			if got := readFramed(t, rep.Body); !bytes.Equal(got, now.want) {
				t.Errorf("Check of %q: %v, want %v", service, got, now.want)
			}
			if code := statusOf(t, rep); code != "0" {
				t.Errorf("Check of %q: status %s", service, code)
			}
		}
		if now.down {
			if got := readFramed(t, watch.Body); !bytes.Equal(got, not) {
				t.Errorf("Watch: %v", got)
			}
		}
	}
	if code := statusOf(t, askHealth(t, addr, "Check", "seqsvr.v1.Store")); code != "5" {
		t.Errorf("Check of what is not served: status %s, want 5, not found", code)
	}
	if got := readFramed(t, askHealth(t, addr, "Watch", "other").Body); !bytes.Equal(got, unknown) {
		t.Errorf("Watch of what is not served: %v", got)
	}
	if code := statusOf(t, askHealth(t, addr, "List", "")); code != "12" {
		t.Errorf("a method that there is not: status %s, want 12, unimplemented", code)
	}
}

func TestStopEndsHealthWatch(t *testing.T) {
	s, err := Listen("127.0.0.1:0", Services{Seq: newFakeSeq()}, Options{})
	if err != nil {
		t.Fatal(err)
	}
	rep := askHealth(t, s.Addr().String(), "Watch", "")
	readFramed(t, rep.Body)
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := s.Stop(ctx); err != nil {
		t.Error(err)
	}
}
