package cluster

import (
	"fmt"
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

// runs maps a code block's language tag to the command that runs the program in $FILE.
var runs = map[string]string{
	"js":     `node "$FILE"`,
	"ruby":   `ruby "$FILE"`,
	"php":    `php "$FILE"`,
	"csharp": `mcs -r:System.Net.Http.dll -r:/usr/lib/cli/Newtonsoft.Json-5.0/Newtonsoft.Json.dll -out:"$FILE.exe" "$FILE" && mono "$FILE.exe"`,
}

// This test runs the examples in docs/use/languages.md, with only the ports changed.
func TestExamplesInOtherLanguagesAllocate(t *testing.T) {
	testenv.Long(t)
	testenv.DependOnSources(t)
	page, err := os.ReadFile("../../docs/use/languages.md")
	must(t, err)
	programs := regexp.MustCompile("(?s)\n## ([^\n]+)\n[^#]*?```([a-z]+)\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(programs) != 4 {
		t.Fatalf("%d programs on the page", len(programs))
	}
	o := Options{Allocs: 2}
	o.HTTP = "127.0.0.1:0"
	o.Spaces = terms.DevelopmentSpaceTexts()
	c := start(t, o)
	ports := strings.NewReplacer("localhost:7100", c.Endpoints().RPC, "localhost:7180", c.Endpoints().HTTP)
	next := 1
	for _, p := range programs {
		t.Run(p[1], func(t *testing.T) {
			run := runs[p[2]]
			testenv.NeedPrograms(t, strings.Fields(run)[0])
			file := filepath.Join(t.TempDir(), "program."+p[2])
			must(t, os.WriteFile(file, []byte(ports.Replace(p[3])), 0o600))
			cmd := exec.CommandContext(within(t, time.Minute), "sh", "-c", run)
			cmd.Dir = "../.."
			cmd.Env = append(cmd.Environ(), "FILE="+file, "MONO_DISABLE_SHARED_AREA=1") // Mono would create a file in /dev/shm
			if p[2] == "js" {
				cmd.Env = append(cmd.Env, "NODE_PATH="+testenv.NodeModules(t))
			}
			out, err := cmd.CombinedOutput()
			if err != nil || string(out) != fmt.Sprintln(next) {
				t.Fatalf("%v: printed %q, want %d", err, out, next)
			}
			next++
		})
	}
}
