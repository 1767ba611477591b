package allsets

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/internal/wire/relay"
)

func TestLongTimeoutDoesNotLengthenTheExplanation(t *testing.T) {
	testenv.Slow(t)
	// The kernel accepts connections for this listener, and nothing ever answers them.
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	defer silent.Close()
	a := app.New(io.Discard, io.Discard)
	a.Servers, a.Timeout = []string{silent.Addr().String()}, time.Hour
	a.Dialer.Relay = new(relay.Dialer)

	command, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, failure := a.Dial(command)
	if failure == nil || !a.Contacted() {
		t.Fatalf("the command must connect and then fail, but contacted is %v, and its error is %v", a.Contacted(), failure)
	}

	// The explanation asks two questions, which would each get this long under the command's own timeout.
	oneQuestion := SetTimeout(a)
	began := time.Now()
	err = Explain(t.Context(), a, failure)
	if took := time.Since(began); took >= oneQuestion {
		t.Errorf("the explanation took %v", took)
	}
	if !errors.Is(err, failure) || a.Timeout != time.Hour {
		t.Errorf("the error is now %q, and the timeout %v", err, a.Timeout)
	}
}
