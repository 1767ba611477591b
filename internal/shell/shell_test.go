package shell_test

import (
	"os/exec"
	"testing"

	"github.com/seqsvr/seqsvr/internal/shell"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestShellReadsAQuotedTextAsOneUnchangedWord(t *testing.T) {
	testenv.NeedPrograms(t, "sh")
	for _, text := range []string{"", "plain", "eu orders;echo pasted #", "it's", `"$HOME"`, "`echo`", "a\nb", "*", "~", `a\b`, "群"} {
		out, err := exec.Command("sh", "-c", `printf '<%s>' `+shell.Quote(text)).Output()
		if err != nil || string(out) != "<"+text+">" {
			t.Errorf("%q: the shell read %q: %v", text, out, err)
		}
	}
	if got := shell.Quote("s3://backups/chat"); got != "s3://backups/chat" {
		t.Errorf("a plain word became %s", got)
	}
}
