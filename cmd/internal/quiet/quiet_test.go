package quiet_test

import (
	"os/exec"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestMain(m *testing.M) {
	defer testenv.RemoveBinaries()
	m.Run()
}

func TestCommandsStartWithoutAWarning(t *testing.T) {
	testenv.Slow(t)
	for _, name := range []string{"seqsvr", "seqctl", "seqbench", "seqchaos", "storesvr", "allocsvr"} {
		var stderr testenv.LogBuffer
		cmd := exec.Command(testenv.Binary(t, name), "--help")
		cmd.Stderr = &stderr
		if err := cmd.Run(); err != nil || stderr.String() != "" {
			t.Errorf("%s: %v, and stderr has %q", name, err, stderr.String())
		}
	}
}
