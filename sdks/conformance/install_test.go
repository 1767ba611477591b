//go:build linux

package conformance

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client"
)

// TestInstalledPackagesAllocate runs each README's first example, and the other programs of
// try-install, from the built artifact in an empty project.
func TestInstalledPackagesAllocate(t *testing.T) {
	c := startCluster(t, currentBinaries(t), 3)
	reference := c.goSDK()
	current := func(t *testing.T, key string) int64 {
		readings, err := reference.CurrentMany(t.Context(), []client.Key{client.Name(exact, key)})
		must(t, err)
		return readings[0].Current
	}
	// The applications get their environment from seqctl, with a token for only one space.
	file := filepath.Join(t.TempDir(), "app.env")
	c.seqctl("user", "add", "im", "--role", "allocate", "--space", exact, "--env", file)
	env := strings.Fields(output(t, nil, "env", "-i", "sh", "-ac", `. "$0" && env | grep ^SEQ_`, file))
	for _, n := range c.nodes {
		if !strings.Contains(strings.Join(env, " "), n.url()) || !slices.Contains(env, "SEQ_CLUSTER_ID="+c.id()) {
			t.Fatalf("the environment lacks %s or the cluster ID", n.name)
		}
	}
	c.awaitStatus(readPath, tokenPattern.FindString(strings.Join(env, " ")), http.StatusOK)
	keys := map[string][]string{"java": {"alice:bob", "spring"}, "node": {"alice:bob", "commonjs"}, "python": {"alice:bob"}}
	for _, language := range languages() {
		t.Run(language, func(t *testing.T) {
			version, artifacts := os.Getenv("SEQ_DIST_VERSION"), os.Getenv("SEQ_DIST")
			if version == "" {
				version, artifacts = "0.0.0-test", t.TempDir()
				output(t, []string{"MAVEN_ARGS=--offline"}, filepath.Join("..", language, "build"), version, artifacts)
			}
			before := map[string]int64{}
			for _, key := range keys[language] {
				before[key] = current(t, key)
			}
			output(t, env, filepath.Join("..", language, "try-install"), version, artifacts, t.TempDir())
			for key, value := range before {
				if current(t, key) <= value {
					t.Errorf("nothing allocated a number for %s", key)
				}
			}
		})
	}
}
