package docs_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/node/config"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestSampleConfigurationsAreValid(t *testing.T) {
	for server, c := range map[string]interface {
		Declare(*pflag.FlagSet)
		Check(*config.Keys) error
	}{"allocsvr": &config.AllocSvr{}, "storesvr": &config.StoreSvr{}} {
		sample := regexp.MustCompile("# " + server + " --config[^`]+").FindString(read(t, "docs/operate/separate-tiers.md"))
		file := filepath.Join(t.TempDir(), server+".yaml")
		if err := os.WriteFile(file, []byte(sample), 0o600); err != nil {
			t.Fatal(err)
		}
		keys := config.NewKeys(pflag.NewFlagSet(server, pflag.ContinueOnError), c.Declare)
		if err := keys.Load(file, func(string) (string, bool) { return "", false }); err != nil {
			t.Fatal(err)
		}
		if err := c.Check(keys); err != nil {
			t.Errorf("%s: %v", server, err)
		}
	}
}

func TestEveryErrorCodeIsDocumented(t *testing.T) {
	page := read(t, "docs/reference/errors.md")
	for code, name := range seqpb.Code_name {
		if code != 0 && !strings.Contains(page, "\n| `"+strings.TrimPrefix(name, "CODE_")+"` |") {
			t.Errorf("the error reference has no row for %s", name)
		}
	}
}

func TestMetricsNamedInTheManualAreInTheReference(t *testing.T) {
	reference := read(t, "docs/reference/metrics.md")
	metric := regexp.MustCompile("`seqsvr_\\w*[a-z]`")
	for _, page := range files(t, ".md") {
		for _, name := range metric.FindAllString(read(t, page), -1) {
			if !strings.Contains(reference, name) {
				t.Errorf("%s: %s is not in the metrics reference", page, name)
			}
		}
	}
}
