// Package databases tests and measures package msglog on real database servers.
package databases

import (
	"bytes"
	"database/sql"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/seqsvr/seqsvr/client/msglog"
	"github.com/seqsvr/seqsvr/internal/testenv"
	"github.com/seqsvr/seqsvr/node/cluster"
)

const testTimeout = 2 * time.Minute

type database struct {
	Dialect        msglog.Dialect
	Driver, Source string
}

var must = testenv.Must

func (d database) open(t testing.TB) *sql.DB {
	db, err := sql.Open(d.Driver, d.Source)
	must(t, err)
	t.Cleanup(func() { db.Close() })
	db.SetMaxIdleConns(64)
	return db
}

func onEachDatabase(t *testing.T, test func(*testing.T, database)) {
	for name, start := range map[string]func(testing.TB) database{"PostgreSQL": startPostgreSQL, "MariaDB": startMariaDB, "SQLite": startSQLite} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, start(t))
		})
	}
}

func startSQLite(t testing.TB) database {
	d := database{msglog.SQLite, "sqlite", "file:" + filepath.Join(t.TempDir(), "db") + "?_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"}
	must(t, d.open(t).Ping())
	return d
}

func startPostgreSQL(t testing.TB) database {
	s := newServer(t, "postgres", "/usr/lib/postgresql/*/bin")
	if out, err := s.command("initdb", "--no-sync", "--auth=trust", "--username=test", "--encoding=UTF8", "--no-locale", s.dir+"/data").CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, out)
	}
	return s.serve(database{msglog.PostgreSQL, "pgx", "postgres:///postgres?user=test&host=" + s.dir}, syscall.SIGQUIT,
		"postgres", "-D", s.dir+"/data", "-k", s.dir, "-c", "listen_addresses=")
}

func startMariaDB(t testing.TB) database {
	s := newServer(t, "mariadbd", "/usr/sbin")
	d := database{msglog.MySQL, "mysql", "unix(" + s.dir + "/socket)/"}
	s.serve(d, syscall.SIGKILL, "mariadbd", "--no-defaults", "--datadir="+s.dir, "--socket="+s.dir+"/socket", "--skip-networking", "--skip-grant-tables", "--innodb-log-file-size=8M")
	_, err := d.open(t).Exec("CREATE DATABASE test")
	must(t, err)
	d.Source += "test"
	return d
}

// server runs a database server in a private directory. It drops root privileges, because the
// databases refuse to run as root.
type server struct {
	t        testing.TB
	bin, dir string
	user     *syscall.Credential
}

func newServer(t testing.TB, program, debianDir string) *server {
	found, _ := filepath.Glob(filepath.Join(debianDir, program))
	if path, err := exec.LookPath(program); err == nil {
		found = append(found, path)
	}
	if len(found) == 0 {
		t.Skipf("%s is not installed", program)
	}
	dir, err := os.MkdirTemp("", "db") // a socket needs a short path
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &server{t: t, bin: filepath.Dir(found[len(found)-1]), dir: dir}
	if os.Getuid() == 0 {
		nobody, err := user.Lookup("nobody")
		must(t, err)
		id, err := strconv.Atoi(nobody.Uid)
		must(t, err)
		must(t, os.Chown(dir, id, id))
		s.user = &syscall.Credential{Uid: uint32(id), Gid: uint32(id)}
	}
	return s
}

func (s *server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	if cmd.SysProcAttr = cluster.ChildAttr(); cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.Dir, cmd.SysProcAttr.Credential = s.dir, s.user
	return cmd
}

func (s *server) serve(d database, stop os.Signal, program string, args ...string) database {
	var log bytes.Buffer
	cmd := s.command(program, args...)
	cmd.Stderr = &log
	must(s.t, cmd.Start())
	s.t.Cleanup(func() {
		_ = cmd.Process.Signal(stop)
		if _ = cmd.Wait(); s.t.Failed() {
			s.t.Logf("%s: %s", program, log.Bytes()[max(0, log.Len()-1500):])
		}
	})
	db := d.open(s.t)
	eventually(s.t, program+" answers", func() bool { return db.Ping() == nil })
	return d
}

func eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	for start := time.Now(); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Since(start) > testTimeout {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}
