package rediscompat

import (
	"net"
	"os/exec"
	"testing"

	"github.com/seqsvr/seqsvr/internal/redistest"
	"github.com/seqsvr/seqsvr/internal/testenv"
)

func TestClientLibrariesGetSameResultsAsFromRedis(t *testing.T) {
	testenv.Slow(t)
	for name, c := range map[string]struct{ probe, run []string }{
		"django-redis": {[]string{"/usr/bin/python3", "-c", "import django_redis"}, []string{"/usr/bin/python3", "testdata/django_counters.py"}},
		"phpredis":     {[]string{"php", "--ri", "redis"}, []string{"php", "testdata/counters.php"}},
	} {
		t.Run(name, func(t *testing.T) {
			if exec.Command(c.probe[0], c.probe[1:]...).Run() != nil {
				t.Skipf("%s is not installed", name)
			}
			run := func(addr string) string {
				host, port, _ := net.SplitHostPort(addr)
				out, err := exec.CommandContext(t.Context(), c.run[0], c.run[1], host, port).CombinedOutput()
				if err != nil || len(out) == 0 {
					t.Fatalf("%v\n%s", err, out)
				}
				return string(out)
			}
			if want, got := run(redistest.Start(t).Addr), run(start(t).Endpoints().Redis); got != want {
				t.Errorf("seqsvr:\n%s\nRedis:\n%s", got, want)
			}
		})
	}
}
