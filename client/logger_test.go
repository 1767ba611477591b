package client_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/client/clienttest"
)

func TestWithLoggerAcceptsSlogAndZap(t *testing.T) {
	var out bytes.Buffer
	encoder := zapcore.NewJSONEncoder(zap.NewProductionEncoderConfig())
	for _, logger := range []any{
		slog.New(slog.NewJSONHandler(&out, nil)),
		zap.New(zapcore.NewCore(encoder, zapcore.Lock(zapcore.AddSync(&out)), zap.InfoLevel)),
	} {
		out.Reset()
		cache := filepath.Join(t.TempDir(), "routes")
		if err := os.WriteFile(cache, []byte("corrupt"), 0o600); err != nil {
			t.Fatal(err)
		}
		clienttest.Start(t, 1).Client(t, client.WithLogger(logger), client.WithRouteCache(cache)).Close()
		for _, want := range []string{`"level":"warn"`, `"msg":"route cache not used"`, `"error":"`} {
			if !strings.Contains(strings.ToLower(out.String()), want) {
				t.Errorf("%T logged %q, want %s", logger, &out, want)
			}
		}
	}
}

func TestDialRejectsUnsupportedLoggerTypes(t *testing.T) {
	addrs := clienttest.Listen(t, 1).Addrs()
	for _, logger := range []any{nil, (*slog.Logger)(nil), (*zap.Logger)(nil), "debug", os.Stderr} {
		_, err := client.Dial(t.Context(), addrs, client.WithLogger(logger))
		if err == nil || !strings.Contains(err.Error(), "*slog.Logger or *zap.Logger") {
			t.Errorf("%T: got %v, want an error that names the supported types", logger, err)
		}
	}
}
