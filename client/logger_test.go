package client_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
)

func TestWithLoggerReceivesWarnings(t *testing.T) {
	var out bytes.Buffer
	cache := filepath.Join(t.TempDir(), "routes")
	if err := os.WriteFile(cache, []byte("corrupt"), 0o600); err != nil {
		t.Fatal(err)
	}
	clienttest.Start(t, 1).Client(t, client.WithLogger(slog.New(slog.NewJSONHandler(&out, nil))), client.WithRouteCache(cache)).Close()
	for _, want := range []string{`"level":"WARN"`, `"msg":"route cache not used"`, `"error":"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("logged %q, want %s", &out, want)
		}
	}
}

func TestDialRejectsANilLogger(t *testing.T) {
	_, err := client.Dial(t.Context(), clienttest.Listen(t, 1).Addrs(), client.WithLogger(nil))
	if err == nil || !strings.Contains(err.Error(), "logger must not be nil") {
		t.Errorf("got %v", err)
	}
}
