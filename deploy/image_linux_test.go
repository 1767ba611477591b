package deploy

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

type image struct {
	root   string
	Config struct {
		User                 string
		Env, Entrypoint, Cmd []string
		Healthcheck          struct{ Test []string }
	}
}

func unpackImage(t *testing.T) *image {
	archive, dir := artifact(t, "*_ARCH.image.tar"), t.TempDir()
	needNamespaces(t)
	t.Parallel()
	run(t, "tar", "-xf", archive, "-C", dir)
	var manifest []struct {
		Config string
		Layers []string
	}
	must(t, json.Unmarshal([]byte(read(t, dir+"/manifest.json")), &manifest))
	im := &image{root: t.TempDir()}
	must(t, json.Unmarshal([]byte(read(t, filepath.Join(dir, manifest[0].Config))), im))
	for _, layer := range manifest[0].Layers {
		run(t, "tar", "--numeric-owner", "-xf", filepath.Join(dir, layer), "-C", im.root)
	}
	return im
}

// container simulates a container engine: it runs ordinary processes in a copy of the image's file
// system, as the image's user. Each container has its own loopback address instead of a network.
type container struct {
	*image
	t       *testing.T
	dir, ip string
	env     []string
	main    *exec.Cmd
}

var containerCount atomic.Int32

// containers returns one container per host name. They can resolve each other's names.
func (im *image) containers(t *testing.T, names ...string) (all []*container) {
	hosts := "127.0.0.1 localhost\n"
	for _, name := range names {
		ip := fmt.Sprintf("127.65.%d.%d", os.Getpid()%256, containerCount.Add(1)%256)
		all = append(all, &container{image: im, t: t, dir: t.TempDir(), ip: ip, env: []string{"SEQ_LISTEN_HOST=" + ip}})
		hosts += ip + " " + name + "\n"
	}
	for _, c := range all {
		run(t, "cp", "-al", im.root+"/.", c.dir)
		write(t, c.dir+"/etc/hosts", hosts)
		c.volume("/proc")
		c.volume("/dev/shm")
	}
	return all
}

// volume puts an empty, writable directory at path.
func (c *container) volume(path string) {
	must(c.t, os.RemoveAll(c.dir+path))
	run(c.t, "install", "-d", "-m", "1777", c.dir+path)
}

func (c *container) command(args ...string) *exec.Cmd {
	uid, gid, _ := strings.Cut(c.Config.User, ":")
	cmd := exec.CommandContext(c.t.Context(), "unshare", append([]string{"--mount-proc", "--root", c.dir, "--setuid", uid, "--setgid", gid}, args...)...)
	cmd.Env = slices.Concat(c.Config.Env, c.env)
	return cmd
}

func (c *container) create() {
	output(c.t, c.command(slices.Concat(c.Config.Entrypoint, []string{"create"})...))
}

func (c *container) start(args []string) {
	cmd := c.command(slices.Concat(c.Config.Entrypoint, args)...)
	cmd.Stderr = c.t.Output()
	must(c.t, cmd.Start())
	c.main = cmd
	c.t.Cleanup(func() { _ = cmd.Wait() })
}

func (c *container) awaitHealthy() {
	testenv.EventuallySucceeds(c.t, waitLimit, func() error { return c.command(c.Config.Healthcheck.Test[1:]...).Run() })
}

// stopAll stops containers gracefully and discards their shared memory.
func stopAll(all ...*container) {
	for _, c := range all {
		must(c.t, c.main.Process.Signal(syscall.SIGTERM))
	}
	for _, c := range all {
		must(c.t, c.main.Wait())
		c.volume("/dev/shm")
	}
}

// expectNext allocates from keys spread over all nodes, and checks that each returns the wanted
// number.
func (c *container) expectNext(server string, want int) {
	c.t.Helper()
	keys := strings.Split("abcdefghijklmnopqrst", "")
	args := []string{"seqctl", "--server", server + ":7100", "--timeout", "30s", "--space", "conv", "-o", "json", "alloc"}
	if out := output(c.t, c.command(slices.Concat(args, keys)...)); strings.Count(out, fmt.Sprintf(`"first":%d,`, want)) != len(keys) {
		c.t.Fatalf("want %d for every key:\n%s", want, out)
	}
}

func TestDistImageHasCARoots(t *testing.T) {
	roots, err := os.ReadFile(filepath.Join(unpackImage(t).root, "etc/ssl/certs/ca-certificates.crt"))
	if n := strings.Count(string(roots), "BEGIN CERTIFICATE"); err != nil || n < 50 {
		t.Errorf("%d certificates, %v", n, err)
	}
}

func TestDistImageRunsASingleNode(t *testing.T) {
	c := unpackImage(t).containers(t, "node")[0]
	if c.Config.User != "65532:65532" {
		t.Errorf("the image runs as %q", c.Config.User)
	}
	check := c.command("seqsvr", "run", "--check-config")
	check.Env = c.Config.Env
	if out, err := check.CombinedOutput(); err == nil || !strings.Contains(string(out), "insecure") {
		t.Errorf("the defaults must not serve without TLS: %v: %s", err, out)
	}
	c.env = append(c.env, "SEQ_INSECURE=true")
	if out, err := c.command(slices.Concat(c.Config.Entrypoint, c.Config.Cmd)...).CombinedOutput(); err == nil || !strings.Contains(string(out), "seqsvr create") {
		t.Errorf("an empty volume must not start a cluster: %v: %s", err, out)
	}
	c.create()
	for next := 1; next <= 2; next++ {
		if c.command(c.Config.Healthcheck.Test[1:]...).Run() == nil {
			t.Error("a stopped node is healthy")
		}
		c.start(c.Config.Cmd)
		c.awaitHealthy()
		c.expectNext("node", next)
		stopAll(c)
	}
}

func TestDistComposeFileStartsACluster(t *testing.T) {
	need(t, "docker-compose")
	names := []string{"n1", "n2", "n3"}
	all := unpackImage(t).containers(t, names...)
	var compose struct {
		Services map[string]struct{ Environment map[string]string }
	}
	rendered := run(t, "env", "SEQSVR_IMAGE=seqsvr", "docker-compose", "--file", "docker/compose.yaml", "config", "--format", "json")
	must(t, json.Unmarshal([]byte(rendered), &compose))
	for i, c := range all {
		for name, value := range compose.Services[names[i]].Environment {
			c.env = append(c.env, name+"="+value)
		}
		c.create()
	}
	for next := 1; next <= 2; next++ {
		for _, c := range all {
			c.start(c.Config.Cmd)
		}
		for _, c := range all {
			c.awaitHealthy()
		}
		all[0].expectNext("n1", next)
		chat := all[0].command("seqctl", "--server", "n1:7100", "--timeout", "30s", "--space", "chat", "-o", "json", "alloc", "alice:bob")
		expectText(t, output(t, chat), fmt.Sprintf(`"first":%d,`, next))
		stopAll(all...)
	}
}
