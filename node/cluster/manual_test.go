package cluster

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// The shell examples on these pages run in this order against one cluster. The security page is
// last because it turns authentication on.
var manualPages = []string{
	"README.md", "docs/start/quickstart.md", "docs/use/ids.md", "docs/reference/http.md",
	"docs/operate/upgrades.md", "docs/operate/scaling.md", "docs/operate/security.md",
}

// Every command must succeed and print the output shown below it, if any.
func TestCommandsInDocumentationRunSuccessfully(t *testing.T) {
	testenv.Slow(t)
	bin, work := testenv.Binaries(t, "storesvr", "allocsvr", "seqctl"), t.TempDir()
	o := Options{Allocs: 2}
	o.Sets, o.Stores, o.HTTP, o.Redis = 2, 1, "127.0.0.1:0", "127.0.0.1:0"
	o.Spaces = terms.DevelopmentSpaceTexts()
	at := start(t, o).Endpoints()
	_, redisPort, _ := net.SplitHostPort(at.Redis)
	ports := strings.NewReplacer("localhost:7180", at.HTTP, "-p 7379", "-p "+redisPort)
	for _, page := range manualPages {
		t.Run(filepath.Base(page), func(t *testing.T) {
			text, err := os.ReadFile("../../" + page)
			blocks := consoleBlock.FindAllStringSubmatch(string(text), -1)
			if len(blocks) == 0 {
				t.Fatalf("no console blocks: %v", err)
			}
			for _, block := range blocks {
				for _, step := range strings.Split("\n"+block[1], "\n$ ")[1:] {
					line, want, _ := strings.Cut(strings.TrimSpace(step), "\n")
					if tool := strings.Fields(line)[0]; tool == "curl" || tool == "redis-cli" {
						if _, err := exec.LookPath(tool); err != nil {
							t.Skip(err)
						}
					}
					cmd := exec.CommandContext(within(t, time.Minute), "sh", "-c", ports.Replace(line))
					cmd.Dir = work
					cmd.Env = []string{"PATH=" + bin + ":" + os.Getenv("PATH"), "SEQ_SERVER=" + at.RPC}
					out, err := cmd.CombinedOutput()
					if err != nil || want != "" && strings.TrimSpace(string(out)) != want {
						t.Fatalf("$ %s\n%s\nerror: %v; expected output: %q", line, out, err, want)
					}
				}
			}
		})
	}
}

// Commands in sh blocks need other machines or files, so they are only parsed.
func TestCommandsInDocumentationHaveValidFlags(t *testing.T) {
	testenv.Slow(t)
	seqctl := testenv.Binary(t, "seqctl")
	pages, err := filepath.Glob("../../docs/*/*.md")
	if len(pages) == 0 {
		t.Fatalf("no pages: %v", err)
	}
	pages = append(pages, "../../client/openim/README.md")
	command := regexp.MustCompile(`(?m)^seqctl ([^#|<>&;\n]+)`)
	for _, page := range pages {
		text, err := os.ReadFile(page)
		must(t, err)
		for _, block := range regexp.MustCompile("(?s)```sh\n.*?```").FindAllString(string(text), -1) {
			for _, m := range command.FindAllStringSubmatch(block, -1) {
				cmd := exec.CommandContext(within(t, time.Minute), seqctl, strings.Fields("--help=true "+m[1])...)
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%s: %s: %v\n%s", page, m[0], err, out)
				}
			}
		}
	}
}
