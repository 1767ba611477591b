package deploy

import (
	"cmp"
	"debug/buildinfo"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var releasedPrograms = []string{"seqsvr", "seqctl", "storesvr", "allocsvr"}

// distribution is the output of scripts/release.
type distribution struct{ dir, version string }

// platformFiles is the part of a distribution that is built for one platform.
type platformFiles struct{ version, os, arch string }

// opener checks a released file with the tool that a user would open it with, offline.
type opener func(t *testing.T, file string)

func TestDistFilesOpenWithTheirTools(t *testing.T) {
	d := distribution{dir: distDir(t), version: os.Getenv("SEQ_DIST_VERSION")}
	if d.version == "" {
		t.Fatal("set SEQ_DIST_VERSION to the version of the release in SEQ_DIST")
	}
	openers := d.openers()
	files, err := os.ReadDir(d.dir)
	must(t, err)
	for _, file := range files {
		name := file.Name()
		open, expected := openers[name]
		if !expected {
			t.Errorf("the release has an unexpected file: %s", name)
			continue
		}
		delete(openers, name)
		t.Run(name, func(t *testing.T) { open(t, filepath.Join(d.dir, name)) })
	}
	for name := range openers {
		t.Errorf("the release lacks %s", name)
	}
}

// openers returns the names of the expected files, each with its opener.
func (d distribution) openers() map[string]opener {
	v := d.version
	openers := map[string]opener{
		"SHA256SUMS":                                       d.openChecksums,
		"seqsvr-" + v + ".tgz":                             d.openChart,
		"seqsvr-node-" + v + ".tgz":                        d.openNodePackage,
		"seqsvr-parent-" + v + ".pom":                      d.openPOM,
		"seqsvr-client-" + v + ".pom":                      d.openPOM,
		"seqsvr-client-" + v + ".jar":                      jarOpener("SeqsvrClient.class"),
		"seqsvr-client-" + v + "-sources.jar":              jarOpener("SeqsvrClient.java"),
		"seqsvr-client-" + v + "-javadoc.jar":              jarOpener("SeqsvrClient.html"),
		"seqsvr-spring-boot-starter-" + v + ".pom":         d.openPOM,
		"seqsvr-spring-boot-starter-" + v + ".jar":         jarOpener("spring/SeqsvrAutoConfiguration.class"),
		"seqsvr-spring-boot-starter-" + v + "-sources.jar": jarOpener("spring/SeqsvrAutoConfiguration.java"),
		"seqsvr-spring-boot-starter-" + v + "-javadoc.jar": jarOpener("spring/SeqsvrAutoConfiguration.html"),
		"seqsvr-" + wheelVersion(v) + "-py3-none-any.whl":  d.openWheel,
	}
	for _, p := range d.platforms() {
		openers[p.archiveName()] = p.openArchive
		if p.os == "linux" {
			openers["seqsvr_"+packageVersion(v)+"_"+p.arch+".deb"] = p.openDeb
			openers["seqsvr-"+packageVersion(v)+"-1."+rpmArch[p.arch]+".rpm"] = p.openRPM
			openers["seqsvr_"+v+"_"+p.arch+".image.tar"] = p.openImage
		}
	}
	return openers
}

// platforms returns this machine's platform, and the others for which there is an archive.
func (d distribution) platforms() []platformFiles {
	var platforms []platformFiles
	for _, system := range []string{"linux", "darwin"} {
		for _, arch := range []string{"amd64", "arm64"} {
			p := platformFiles{version: d.version, os: system, arch: arch}
			if _, err := os.Stat(filepath.Join(d.dir, p.archiveName())); err == nil || p.isNative() {
				platforms = append(platforms, p)
			}
		}
	}
	return platforms
}

// packageVersion returns a version as deb and rpm write it: a tilde marks a pre-release.
func packageVersion(version string) string { return strings.Replace(version, "-", "~", 1) }

// wheelVersion returns a version as sdks/python/build and pip normalize it.
func wheelVersion(version string) string {
	number, label, isPrerelease := strings.Cut(version, "-")
	if !isPrerelease {
		return version
	}
	match := regexp.MustCompile(`^(alpha|beta|rc|dev)(?:\.?([0-9]+))?$`).FindStringSubmatch(label)
	if match == nil {
		return number + ".dev0+" + strings.ToLower(label)
	}
	phases := map[string]string{"alpha": "a", "beta": "b", "rc": "rc", "dev": ".dev"}
	return number + phases[match[1]] + cmp.Or(match[2], "0")
}

func expectText(t *testing.T, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("no %q in:\n%s", want, text)
	}
}

func (d distribution) openChecksums(t *testing.T, file string) {
	report := run(t, "env", "-C", d.dir, "LC_ALL=C", "sha256sum", "--check", "--strict", file)
	for name := range d.openers() {
		if name != filepath.Base(file) {
			expectText(t, report, name+": OK\n")
		}
	}
}

func (d distribution) openChart(t *testing.T, file string) {
	expectText(t, run(t, "helm", "show", "chart", file), "\nversion: "+d.version+"\n")
	expectText(t, run(t, "helm", "template", "seq", file, "--set", "insecure=true"), "seqsvr:"+d.version)
}

func (d distribution) openNodePackage(t *testing.T, file string) {
	project := t.TempDir()
	write(t, filepath.Join(project, "package.json"), `{"private": true}`)
	inProject := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = project
		cmd.Env = append(cmd.Environ(), "TMPDIR="+t.TempDir(), "npm_config_cache="+t.TempDir(),
			"npm_config_offline=true", "npm_config_update_notifier=false")
		return output(t, cmd)
	}
	inProject("npm", "install", "--no-audit", "--no-fund", file)
	expectText(t, inProject("npm", "list"), "seqsvr@"+d.version)
	expectText(t, inProject("node", "--print", `typeof require("seqsvr").Client`), "function")
}

// openWheel does not import the package, whose dependency would need a download. The SDKs'
// conformance tests run it.
func (d distribution) openWheel(t *testing.T, file string) {
	target := t.TempDir()
	report := run(t, "python3", "-m", "pip", "install", "--no-index", "--no-deps", "--no-cache-dir",
		"--disable-pip-version-check", "--target", target, file)
	expectText(t, report, "installed seqsvr-"+wheelVersion(d.version))
	expectText(t, read(t, filepath.Join(target, "seqsvr/__init__.py")), "Client")
}

// openPOM validates a POM against a local repository that holds only the released parent POM.
func (d distribution) openPOM(t *testing.T, file string) {
	repository, parent := t.TempDir(), "seqsvr-parent-"+d.version+".pom"
	write(t, filepath.Join(repository, "io/github/seqsvr/seqsvr-parent", d.version, parent), read(t, filepath.Join(d.dir, parent)))
	report := run(t, "env", "MAVEN_OPTS=-XX:TieredStopAtLevel=1 -XX:-UsePerfData", "mvn", "--batch-mode", "--offline",
		"--non-recursive", "-Dmaven.repo.local="+repository, "--file", file, "validate")
	expectText(t, report, "io.github.seqsvr:"+strings.TrimSuffix(filepath.Base(file), "-"+d.version+".pom"))
	expectText(t, report, " "+d.version+"\n")
}

func jarOpener(entry string) opener {
	return func(t *testing.T, file string) {
		expectText(t, run(t, "jar", "-J-XX:-UsePerfData", "--list", "--file", file), "io/github/seqsvr/"+entry+"\n")
	}
}

func (p platformFiles) isNative() bool { return p.os == runtime.GOOS && p.arch == runtime.GOARCH }

func (p platformFiles) archiveName() string {
	return "seqsvr_" + p.version + "_" + p.os + "_" + p.arch + ".tar.gz"
}

// checkBinaries checks the platform of the binaries in dir, and their version if they can run here.
func (p platformFiles) checkBinaries(t *testing.T, dir string) {
	for _, program := range releasedPrograms {
		binary := filepath.Join(dir, program)
		info, err := buildinfo.ReadFile(binary)
		must(t, err)
		expectText(t, info.String(), "GOOS="+p.os)
		expectText(t, info.String(), "GOARCH="+p.arch)
		if p.isNative() {
			expectText(t, run(t, binary, "--version"), p.version)
		}
	}
}

func (p platformFiles) openArchive(t *testing.T, file string) {
	dir := t.TempDir()
	run(t, "tar", "-xzf", file, "-C", dir)
	p.checkBinaries(t, dir)
}

func (p platformFiles) openDeb(t *testing.T, file string) {
	fields := run(t, "dpkg-deb", "--show", "--showformat=${Package} ${Version} ${Architecture}", file)
	expectText(t, fields, "seqsvr "+packageVersion(p.version)+" "+p.arch)
	dir := t.TempDir()
	run(t, "dpkg", "--extract", file, dir)
	p.checkBinaries(t, filepath.Join(dir, "usr/bin"))
}

func (p platformFiles) openRPM(t *testing.T, file string) {
	database := "--dbpath=" + t.TempDir()
	run(t, "rpm", database, "--checksig", "--nosignature", file)
	report := run(t, "rpm", database, "--query", "--queryformat", `%{NAME} %{VERSION} %{ARCH}\n[%{FILENAMES}\n]`, "--package", file)
	expectText(t, report, "seqsvr "+packageVersion(p.version)+" "+rpmArch[p.arch])
	for _, program := range releasedPrograms {
		expectText(t, report, "/usr/bin/"+program+"\n")
	}
}

func (p platformFiles) openImage(t *testing.T, file string) {
	storage := []string{"buildah", "--root", t.TempDir(), "--runroot", t.TempDir(), "--storage-driver", "vfs"}
	buildah := func(args ...string) string { return run(t, slices.Concat(storage, args)...) }
	id := strings.TrimSpace(buildah("pull", "--quiet", "--platform", "linux/"+p.arch, "docker-archive:"+file))
	expectText(t, buildah("images", "--format", "{{.Name}}:{{.Tag}}"), "/seqsvr:"+p.version)
	expectText(t, buildah("inspect", "--type", "image", "--format", "{{.Docker.OS}}/{{.Docker.Architecture}}", id), "linux/"+p.arch)
	// Without root, only buildah can remove the files that belong to the image's user.
	buildah("rmi", "--all")
}

// stubGo replaces the go command in scripts/release. It builds programs that do nothing.
const stubGo = `#!/bin/sh
case "$*" in
"env GOHOSTOS") echo linux ;;
"env GOHOSTARCH") echo amd64 ;;
build*)
	while [ "$1" != -o ]; do shift; done
	mkdir -p "$2"
	for program in seqsvr seqctl storesvr allocsvr; do
		echo '#!/bin/sh' >"$2/$program"
		chmod +x "$2/$program"
	done ;;
esac
`

func TestReleaseScriptRefusesTwoFilesWithOneName(t *testing.T) {
	testenv.DependOnSources(t)
	tools, dist := t.TempDir(), t.TempDir()
	must(t, os.WriteFile(filepath.Join(tools, "go"), []byte(stubGo), 0o755))
	cmd := exec.CommandContext(t.Context(), "../scripts/release", "1.2.3", dist)
	cmd.Env = append(cmd.Environ(), "PATH="+tools+":"+os.Getenv("PATH"), "ARTIFACTS=archive", "PLATFORMS=linux/amd64 linux/amd64")
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Error("the release succeeded")
	}
	expectText(t, string(out), "two files of the release are named seqsvr_1.2.3_linux_amd64.tar.gz")
	if files, err := os.ReadDir(dist); err != nil || len(files) != 0 {
		t.Errorf("the failed release left %v, %v", files, err)
	}
}
