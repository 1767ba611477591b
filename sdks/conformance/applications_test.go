//go:build linux

package conformance

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/internal/testkit/child"
)

// application is a program that makes a call, a retry and a watch inside a tracer, a test runner or a runtime.
// The reply to its first allocation at APP_LOSSY_URL is lost, and it leaves the key APP_KEY at 2.
type application struct {
	language, name, command string
	// traced is true if the program must export a span named sendMessage, which shows that its tracer was active.
	traced bool
}

func applications() []application {
	const (
		jest       = "node ../node_modules/jest/bin/jest.js --runInBand --no-watchman jest.test.cjs"
		otelJS     = "@opentelemetry/auto-instrumentations-node/register"
		denoRights = "--allow-env --allow-net --allow-read"
		java       = "io.github.seqsvr.TracedApplication"
		agent      = "-javaagent:../opentelemetry-javaagent.jar"
		span       = "-Dotel.instrumentation.methods.include=" + java + "[sendMessage]"
	)
	all := []application{
		{"java", "opentelemetry", "java -XX:-UsePerfData " + agent + " " + span + " " + java, true},
		{"node", "ddtrace", "node --require dd-trace/init main.cjs ddtrace", true},
		{"node", "sentry", "node main.cjs sentry", true},
		{"node", "opentelemetry", "node --require " + otelJS + " main.cjs opentelemetry", true},
		{"node", "jest", jest, false},
		{"node", "jest-jsdom", jest + " --env jsdom", false},
		{"node", "vitest", "node ../node_modules/vitest/vitest.mjs run --no-cache vitest.test.mjs", false},
		{"node", "bun", "../node_modules/@oven/bun-linux-*/bin/bun --no-install main.cjs", false},
		{"node", "deno", "../node_modules/@deno/linux-*/deno run --cached-only " + denoRights + " main.cjs", false},
	}
	launchers := map[string]string{"ddtrace": "ddtrace-run", "opentelemetry": "opentelemetry-instrument"}
	for _, kind := range []string{"asyncio", "blocking"} {
		for _, name := range []string{"ddtrace", "sentry", "opentelemetry", "freezegun"} {
			command := fmt.Sprintf("%s python application.py %s %s", launchers[name], name, kind)
			all = append(all, application{"python", name + "-" + kind, command, name != "freezegun"})
		}
	}
	return all
}

// TestApplications runs the SDKs inside libraries that patch tasks, sockets or clocks, and under Bun and Deno.
func TestApplications(t *testing.T) {
	needSDKs(t)
	tools := os.Getenv("SEQ_APPLICATIONS")
	if tools == "" {
		t.Skip("set SEQ_APPLICATIONS to the directory that sdks/conformance/applications/install prints")
	}
	c := startCluster(t, currentBinaries(t), 1)
	reference := c.goSDK()
	// Deno's --allow-read does not cover the cluster's directory in /dev/shm.
	ca := filepath.Join(t.TempDir(), "ca.crt")
	output(t, nil, "cp", c.ca(), ca)
	for _, app := range applications() {
		if !slices.Contains(languages(), app.language) {
			continue
		}
		key := app.language + "-" + app.name
		t.Run(key, func(t *testing.T) {
			lossy, traces := startProxy(t, c), startCollector(t)
			lossy.lose.Store(1)
			own := []string{"APP_KEY=" + key, "APP_LOSSY_URL=" + lossy.url, "SEQ_CA=" + ca}
			app.run(t, tools, slices.Concat(c.appEnv(), traces.env, own))
			readings, err := reference.CurrentMany(t.Context(), []client.Key{client.Name(exact, key)})
			must(t, err)
			if readings[0].Current != 2 {
				t.Errorf("the key is at %d, want 2", readings[0].Current)
			}
			if app.traced && !traces.sawSpan.Load() {
				t.Error("the tracer has exported no span")
			}
		})
	}
}

// run runs the program in a project of its own, whose parent directory has the tools. It inherits only PATH, so that
// no setting of the machine can send traces elsewhere.
func (app application) run(t *testing.T, tools string, env []string) {
	sdks, err := filepath.Abs("..")
	must(t, err)
	home := t.TempDir()
	project := filepath.Join(home, "project")
	for _, name := range []string{"node_modules", "opentelemetry-javaagent.jar"} {
		must(t, os.Symlink(filepath.Join(tools, name), filepath.Join(home, name)))
	}
	must(t, os.CopyFS(project, os.DirFS(sdks+"/node/test/applications")))
	output(t, nil, "cp", sdks+"/python/tests/application.py", project)
	if app.language == "node" {
		// Test runners transform a linked package, but not an installed one.
		must(t, os.CopyFS(project+"/node_modules/seqsvr/dist", os.DirFS(sdks+"/node/dist")))
		output(t, nil, "cp", sdks+"/node/package.json", project+"/node_modules/seqsvr")
		must(t, os.WriteFile(project+"/package.json", []byte(`{"dependencies": {"seqsvr": "*"}}`), 0o600))
	}

	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+app.command)
	cmd.Dir, cmd.SysProcAttr, cmd.WaitDelay = project, child.Attr(0), time.Second
	cmd.Env = slices.Concat(env, []string{
		fmt.Sprintf("PATH=%s/venv/bin:%s", tools, os.Getenv("PATH")),
		"HOME=" + home, "TMPDIR=" + home, "PYTHONPATH=" + sdks + "/python/src", "PYTHONDONTWRITEBYTECODE=1",
		fmt.Sprintf("CLASSPATH=%s/java/client/target/classes:%[1]s/java/conformance/target/classes", sdks),
	})
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%.6000s", app.command, err, out)
	}
}

// collector stands in for the Datadog agent, for Sentry and for an OpenTelemetry collector.
type collector struct {
	// env points every tracer here, and turns off all else that would make a tool use the network.
	env     []string
	sawSpan atomic.Bool
}

func startCollector(t *testing.T) *collector {
	c := &collector{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if unzipped, err := gzip.NewReader(bytes.NewReader(body)); err == nil {
			body, _ = io.ReadAll(unzipped)
		}
		if bytes.Contains(body, []byte("sendMessage")) {
			c.sawSpan.Store(true)
		}
		if r.URL.Path != "/v1/traces" { // OpenTelemetry expects an empty message.
			fmt.Fprint(w, "{}")
		}
	}))
	t.Cleanup(server.Close)
	statsd, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	must(t, err)
	t.Cleanup(func() { statsd.Close() })
	_, statsdPort, err := net.SplitHostPort(statsd.LocalAddr().String())
	must(t, err)
	c.env = []string{
		"DD_TRACE_AGENT_URL=" + server.URL, "DD_DOGSTATSD_HOST=127.0.0.1", "DD_DOGSTATSD_PORT=" + statsdPort,
		"DD_DOGSTATSD_URL=udp://127.0.0.1:" + statsdPort, "DD_INSTRUMENTATION_TELEMETRY_ENABLED=false",
		"DD_REMOTE_CONFIGURATION_ENABLED=false", "DD_CRASHTRACKING_ENABLED=false", "DD_FEATURE_FLAGS_ENABLED=false",

		// Sentry looks for cloud metadata only with an integration that the programs leave out.
		"SENTRY_DSN=" + strings.Replace(server.URL, "//", "//key@", 1) + "/1",

		"OTEL_EXPORTER_OTLP_ENDPOINT=" + server.URL, "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf",
		"OTEL_METRICS_EXPORTER=none", "OTEL_LOGS_EXPORTER=none", "OTEL_NODE_RESOURCE_DETECTORS=none",
		"OTEL_RESOURCE_PROVIDERS_AWS_ENABLED=false", "OTEL_RESOURCE_PROVIDERS_AZURE_ENABLED=false",
		"OTEL_RESOURCE_PROVIDERS_GCP_ENABLED=false",

		"DO_NOT_TRACK=1", "DENO_NO_UPDATE_CHECK=1",
	}
	return c
}
