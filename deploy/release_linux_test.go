package deploy

import (
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// waitLimit bounds each wait for a process or a cluster.
const waitLimit = 2 * time.Minute

// rpmArch has rpm's names for Go's architectures.
var rpmArch = map[string]string{"amd64": "x86_64", "arm64": "aarch64"}

// distDir returns SEQ_DIST, the directory that scripts/release has written.
func distDir(t *testing.T) string {
	t.Helper()
	if !strings.HasPrefix(t.Name(), "TestDist") {
		t.Fatal("the name of a test that needs SEQ_DIST must start with TestDist, by which CI selects it")
	}
	if os.Getenv("SEQ_DIST") == "" {
		t.Skip("set SEQ_DIST to the output of scripts/release")
	}
	testenv.DependOnSources(t)
	dist, err := filepath.Abs(os.Getenv("SEQ_DIST"))
	must(t, err)
	return dist
}

// artifact returns a file of the release in SEQ_DIST.
func artifact(t *testing.T, pattern string) string {
	t.Helper()
	dist := distDir(t)
	found, _ := filepath.Glob(filepath.Join(dist, strings.ReplaceAll(pattern, "ARCH", runtime.GOARCH)))
	if len(found) == 0 {
		t.Fatalf("%s has no %s", dist, pattern)
	}
	return found[0]
}

func needNamespaces(t *testing.T) {
	t.Helper()
	if err := exec.Command("unshare", "--mount", "--net", "true").Run(); err != nil {
		t.Skip("cannot create namespaces:", err)
	}
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	return output(t, exec.CommandContext(t.Context(), args[0], args[1:]...))
}

func write(t *testing.T, path, text string) string {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o644))
	return path
}

// eachPackage runs a parallel subtest for the deb and for the rpm package.
func eachPackage(t *testing.T, test func(t *testing.T, format, file string)) {
	for format, pattern := range map[string]string{
		"deb": "*_ARCH.deb",
		"rpm": "*" + rpmArch[runtime.GOARCH] + ".rpm",
	} {
		t.Run(format, func(t *testing.T) {
			file := artifact(t, pattern)
			needNamespaces(t)
			need(t, map[string]string{"deb": "dpkg", "rpm": "rpm"}[format])
			need(t, "systemd-analyze")
			t.Parallel()
			test(t, format, file)
		})
	}
}

func TestDistPackagesInstallUpgradeAndKeepData(t *testing.T) {
	eachPackage(t, func(t *testing.T, _, file string) {
		t.Log(run(t, "bash", "testdata/package-lifecycle.sh", file, t.TempDir()))
	})
}

func TestDistPackageRunsUnderSystemd(t *testing.T) {
	file := artifact(t, "*_ARCH.deb")
	needNamespaces(t)
	for _, program := range []string{"systemd-nspawn", "needrestart", "prometheus"} {
		need(t, program)
	}
	t.Log(run(t, "bash", "testdata/package-systemd.sh", file, t.TempDir()))
}

// This test builds the binaries of the previous release, unless scripts/build-release has cached them.
func TestDistUnattendedUpgradeFromThePreviousReleaseKeepsConfiguration(t *testing.T) {
	artifact(t, "*_ARCH.deb")
	commit := strings.TrimSpace(run(t, "../scripts/releases"))
	bin := strings.TrimSpace(run(t, "../scripts/build-release", commit))
	eachPackage(t, func(t *testing.T, format, file string) {
		t.Log(run(t, "bash", "testdata/package-lifecycle.sh", file, t.TempDir(), releasedPackage(t, bin, format)))
	})
}

// releasedPackage packs the binaries from scripts/build-release with the package files of their
// commit. For speed it leaves out the separate tiers and compresses little.
func releasedPackage(t *testing.T, bin, format string) string {
	t.Helper()
	work, source := t.TempDir(), filepath.Join(bin, "../src")
	programs := filepath.Join(work, "linux", runtime.GOARCH)
	must(t, os.MkdirAll(programs, 0o755))
	run(t, "cp", filepath.Join(bin, "seqsvr"), filepath.Join(bin, "seqctl"), programs)
	for _, shell := range []string{"bash", "fish", "zsh"} {
		write(t, filepath.Join(work, "completions", shell, "seqctl"), "\n")
	}
	config := read(t, filepath.Join(source, "deploy/package/nfpm.yaml")) + "deb: {compression: none}\nrpm: {compression: 'zstd:1'}\n"
	nfpm, _ := filepath.Glob(filepath.Join(bin, "../../../nfpm-*/nfpm"))
	if len(nfpm) == 0 {
		t.Fatal("nfpm is missing: scripts/release installs it")
	}
	file := filepath.Join(work, "old."+format)
	// The version must be below that of the package under test.
	run(t, "env", "-C", source, "VERSION=0.0.0", "ARCH="+runtime.GOARCH, "WORK="+work,
		nfpm[0], "package", "--config", write(t, filepath.Join(work, "nfpm.yaml"), config), "--target", file)
	return file
}

func TestGoInstallBuildsVersionedBinaryFromGit(t *testing.T) {
	if os.Getenv("SEQ_LONG") == "" {
		t.Skip("adds the current commit to the module cache: set SEQ_LONG=1")
	}
	testenv.DependOnSources(t)
	const module = "github.com/seqsvr/seqsvr"
	repo, err := filepath.Abs("..")
	must(t, err)
	commit, dir := strings.TrimSpace(run(t, "git", "rev-parse", "HEAD")), t.TempDir()
	origin := url.URL{Scheme: "file", Path: repo}
	run(t, "env", "-C", dir, "GOBIN="+dir, "GOPRIVATE="+module, "GONOPROXY="+module, "GIT_CONFIG_COUNT=1",
		"GIT_CONFIG_KEY_0=url."+origin.String()+".insteadOf", "GIT_CONFIG_VALUE_0=https://"+module,
		"go", "install", module+"/cmd/seqsvr@"+commit)
	if out := run(t, filepath.Join(dir, "seqsvr"), "--version"); !strings.Contains(out, "version v") {
		t.Errorf("no module version: %s", out)
	}
}
