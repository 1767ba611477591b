//go:build linux

package conformance

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

// TestPythonWebServers runs a Django application under servers that fork, or patch the standard library.
func TestPythonWebServers(t *testing.T) {
	needSDKs(t)
	if !slices.Contains(languages(), "python") {
		return
	}
	c := startCluster(t, currentBinaries(t), 1)
	const gunicorn, uwsgi = "gunicorn --workers 2 --timeout 300 --bind ADDR ", "pyuwsgi --master --processes 2 --threads 2 --http-socket ADDR "
	for name, server := range map[string]struct {
		command   string
		earlyCall bool
	}{
		"gevent":                 {gunicorn + "-k gevent webapp", false},
		"gevent-preload":         {gunicorn + "-k gevent --preload webapp", false},
		"gevent-preload-called":  {gunicorn + "-k gevent --preload webapp", true},
		"gevent-preload-patched": {gunicorn + "-k gevent --preload patched_webapp", true},
		"uwsgi":                  {uwsgi + "--module webapp", true},
	} {
		t.Run(name, func(t *testing.T) {
			addr := startWebServer(t, c, server.command, server.earlyCall)
			web := &http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
			numbers := make([]int, 8)
			var requests sync.WaitGroup
			for i := range numbers {
				requests.Go(func() {
					resp, err := web.Get("http://" + addr + "/send/" + name)
					if err != nil {
						t.Error(err)
						return
					}
					defer resp.Body.Close()
					text, _ := io.ReadAll(resp.Body)
					numbers[i], _ = strconv.Atoi(string(text))
				})
			}
			requests.Wait()
			slices.Sort(numbers)
			if !slices.Equal(numbers, []int{1, 2, 3, 4, 5, 6, 7, 8}) {
				t.Errorf("the requests got the numbers %v", numbers)
			}
		})
	}
}

// startWebServer returns as soon as the server listens, so that the first requests find fresh workers.
func startWebServer(t *testing.T, c *testCluster, command string, earlyCall bool) (addr string) {
	python, err := filepath.Abs("../python")
	must(t, err)
	addr = testenv.FreeAddr(t)
	args := strings.Fields(strings.ReplaceAll(command, "ADDR", addr))
	cmd := exec.Command(python+"/.venv/bin/"+args[0], args[1:]...)
	cmd.Env = append(os.Environ(), c.appEnv()...)
	cmd.Env = append(cmd.Env, "HOME="+t.TempDir(), "PYTHONDONTWRITEBYTECODE=1", fmt.Sprintf("PYTHONPATH=%s/src:%[1]s/conformance", python))
	if earlyCall {
		cmd.Env = append(cmd.Env, "EARLY_CALL=1")
	}
	child.StartFor(t, cmd)
	testenv.EventuallySucceeds(t, patience, func() error {
		conn, err := net.DialTimeout("tcp", addr, time.Second)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return addr
}
