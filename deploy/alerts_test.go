package deploy

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var must = testenv.Must

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	must(t, err)
	return string(b)
}

func need(t *testing.T, program string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(program, "is not installed")
	}
}

func TestEveryAlertHasATestAndARunbook(t *testing.T) {
	rules, tests, manual := read(t, "prometheus/alerts.yml"), read(t, "prometheus/alerts_test.yml"), read(t, "../docs/operate/monitoring.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if n := strings.Count(manual, "### Seqsvr"); n == 0 || n != len(alerts) {
		t.Errorf("%d runbooks for %d alerts", n, len(alerts))
	}
	for _, m := range alerts {
		name := m[1] + "\n"
		if !strings.Contains(tests, "- alertname: "+name) {
			t.Errorf("%s has no test", m[1])
		}
		if !strings.Contains(manual, "### "+name) || !strings.Contains(rules, "monitoring.md#"+strings.ToLower(name)) {
			t.Errorf("%s has no linked runbook", m[1])
		}
	}
}

func TestAlertRulesPassPromtoolTests(t *testing.T) {
	testenv.Slow(t)
	need(t, "promtool")
	testenv.DependOnSources(t)
	if out, err := exec.CommandContext(t.Context(), "promtool", "test", "rules", "prometheus/alerts_test.yml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
