package docs_test

import (
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/seqsvr/seqsvr/internal/testkit/certstest"
	"github.com/seqsvr/seqsvr/node/config"
)

// checkConfig validates an example configuration as --check-config does. The example is for "seqsvr
// run" unless its first line names another server.
func checkConfig(t *testing.T, text string, env map[string]string) {
	t.Helper()
	var c interface {
		Declare(*pflag.FlagSet)
		Check(*config.Keys) error
		Preflight(*config.Keys) error
	}
	var listeners []string
	switch {
	case strings.HasPrefix(text, "# allocsvr "):
		c = &config.AllocSvr{}
	case strings.HasPrefix(text, "# storesvr "):
		c = &config.StoreSvr{}
	default:
		c = &config.Combined{}
		listeners = []string{"listen", "http", "redis", "store-listen", "raft-listen", "admin-listen"}
	}

	dir, ca := t.TempDir(), certstest.New(t, "seqsvr")
	ca.Files("a1")
	relocate := strings.NewReplacer("/etc/seqsvr", filepath.Dir(ca.Files("s1").CA), "/var/", dir+"/")
	file := filepath.Join(dir, "example.yaml")
	if err := os.WriteFile(file, []byte(relocate.Replace(text)), 0o600); err != nil {
		t.Fatal(err)
	}
	flags := pflag.NewFlagSet("example", pflag.ContinueOnError)
	keys := config.NewKeys(flags, c.Declare)
	err := keys.Load(file, func(name string) (string, bool) {
		value, ok := env[name]
		return relocate.Replace(value), ok
	})
	if err == nil {
		err = c.Check(keys)
	}
	// The startup checks of "seqsvr run" bind its ports. Use ephemeral ports to avoid conflicts
	// with other tests.
	for _, name := range listeners {
		if err == nil {
			err = flags.Set(name, "127.0.0.1:0")
		}
	}
	if err == nil {
		err = c.Preflight(keys)
	}
	if err != nil {
		t.Errorf("%v\nin the example:\n%s", err, text)
	}
}

func TestConfigurationExamplesInTheManualAreValid(t *testing.T) {
	block := regexp.MustCompile("(?s)```ya?ml\n(.*?)```")
	inline := regexp.MustCompile("`([a-z_]+: [^`\n]+)`")
	// Examples that start with these keys are not seqsvr configuration: they are Kubernetes
	// objects, seqctl output or settings of other software.
	foreign := []string{"apiVersion", "error", "socket", "sync_interval"}
	// Partial examples need these additional settings to be valid.
	required := map[string]string{
		"join": "node: n1\nadvertise_host: 10.0.0.1\ninsecure: true\n",
		"set":  "directory: [127.0.0.1:8110]\n",
	}
	checked := 0
	for _, page := range files(t, ".md") {
		text := read(t, page)
		for _, m := range slices.Concat(block.FindAllStringSubmatch(text, -1), inline.FindAllStringSubmatch(text, -1)) {
			example := m[1]
			key, _, _ := strings.Cut(example, ":")
			if slices.Contains(foreign, key) {
				continue
			}
			if !strings.Contains("\n"+example, "\ndata:") {
				example += "\ndata: /var/lib/seqsvr\n" + required[key]
			}
			checked++
			t.Run(page, func(t *testing.T) { checkConfig(t, example, nil) })
		}
	}
	if checked == 0 {
		t.Error("found no examples")
	}
}

// The tests in deploy run the configuration that the Helm chart renders.
func TestConfigurationFilesInDeployAreValid(t *testing.T) {
	// The image refuses to start without TLS unless this variable is set.
	env := map[string]map[string]string{"deploy/docker/seqsvr.yaml": {"SEQ_INSECURE": "true"}}
	for _, name := range files(t, ".yaml") {
		if strings.HasPrefix(name, "deploy/") && path.Base(name) == "seqsvr.yaml" {
			t.Run(name, func(t *testing.T) { checkConfig(t, read(t, name), env[name]) })
		}
	}

	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	if err := yaml.Unmarshal([]byte(read(t, "deploy/docker/compose.yaml")), &compose); err != nil || len(compose.Services) == 0 {
		t.Fatalf("found %d services: %v", len(compose.Services), err)
	}
	for name, service := range compose.Services {
		t.Run("compose/"+name, func(t *testing.T) { checkConfig(t, read(t, "deploy/docker/seqsvr.yaml"), service.Environment) })
	}
}
