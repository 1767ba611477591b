package rediscompat

import (
	"net"
	"os/exec"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/servers"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node"
)

// A library is tried by a program that prints what it gets from the server at HOST PORT.
type library struct {
	probe, program []string
	// badSeeds is the number of seeds that the program tries when it has a third argument.
	badSeeds int
}

var libraries = map[string]library{
	"django-redis": {probe: []string{"/usr/bin/python3", "-c", "import django_redis"}, program: []string{"/usr/bin/python3", "testdata/django_counters.py"}},
	"phpredis":     {probe: []string{"php", "--ri", "redis"}, program: []string{"php", "testdata/counters.php"}},
	"Laravel": {
		probe:   []string{"php", "-r", `new Redis; foreach (["Illuminate/Cache", "Illuminate/Redis", "Illuminate/Container", "Predis"] as $p) require "$p/autoload.php";`},
		program: []string{"php", "testdata/laravel.php"}, badSeeds: 8,
	},
	"Rails": {probe: []string{"ruby", "-e", `gem "activesupport"; gem "redis"`}, program: []string{"ruby", "testdata/rails.rb"}, badSeeds: 2},
}

func (l library) run(t *testing.T, addr string, args ...string) string {
	t.Helper()
	host, port, _ := net.SplitHostPort(addr)
	out, err := exec.CommandContext(t.Context(), l.program[0], append([]string{l.program[1], host, port}, args...)...).CombinedOutput()
	if err != nil || len(out) == 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func TestClientLibrariesGetSameResultsAsFromRedis(t *testing.T) {
	testenv.Slow(t)
	testenv.DependOnSources(t)
	for name, l := range libraries {
		t.Run(name, func(t *testing.T) {
			if exec.Command(l.probe[0], l.probe[1:]...).Run() != nil {
				t.Skipf("%s is not installed", name)
			}
			addr := start(t).Endpoints().Redis
			want, got := l.run(t, servers.StartRedis(t).Addr), l.run(t, addr)
			if got != want || strings.Contains(got, ": raised ") {
				t.Errorf("seqsvr:\n%s\nRedis:\n%s", got, want)
			}
			if l.badSeeds == 0 {
				return
			}
			got = l.run(t, addr, "bad")
			if strings.Count(got, ": raised ") != l.badSeeds {
				t.Errorf("the application must see the failure of %d seeds:\n%s", l.badSeeds, got)
			}
		})
	}
}

func TestFrameworksThatSwallowErrorsStartNoCounterAt1(t *testing.T) {
	testenv.Slow(t)
	testenv.DependOnSources(t)
	addr := startWith(t, func(*node.AllocConfig) {}).Endpoints().Redis
	for name, file := range map[string]string{"Laravel": "careless.php", "Rails": "careless.rb", "django-redis": "django_careless.py"} {
		t.Run(name, func(t *testing.T) {
			l := libraries[name]
			if exec.Command(l.probe[0], l.probe[1:]...).Run() != nil {
				t.Skipf("%s is not installed", name)
			}
			l.program = []string{l.program[0], "testdata/" + file}
			for database, want := range map[string]string{"0": "5001\n", "1": "none\n"} {
				if got := l.run(t, addr, database); strings.ReplaceAll(got, want, "") != "" {
					t.Errorf("database %s: want only %q:\n%s", database, want, got)
				}
			}
		})
	}
}
