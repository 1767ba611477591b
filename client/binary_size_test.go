package client_test

import (
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// Everything that the SDK imports ends up in users' binaries, so the SDK must not depend on large
// libraries such as an RPC framework.
func TestSDKStaysWithinDependencyAndBinarySizeLimits(t *testing.T) {
	testenv.Slow(t)
	if testing.Short() {
		t.Skip("it builds a program")
	}
	const modulesMax, bytesMax = 10, 14 << 20
	program := filepath.Join(t.TempDir(), "small")
	testenv.DependOnSources(t)
	if out, err := exec.Command("go", "build", "-o", program, "./testdata/small").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range info.Deps {
		if m.Path != "github.com/cloudwego/prutal" { // prutal is the protobuf codec
			t.Errorf("%s came into the build: go list -deps ./client says by which package", m.Path)
		}
	}
	if n := len(info.Deps) + 1; n > modulesMax {
		t.Errorf("%d modules, at most %d are allowed", n, modulesMax)
	}
	f, err := os.Stat(program)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d modules, %.1f MB", len(info.Deps)+1, float64(f.Size())/1e6)
	if f.Size() > bytesMax {
		t.Errorf("%d bytes, at most %d are allowed", f.Size(), bytesMax)
	}
}
