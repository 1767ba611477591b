package docs_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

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
