// Package servers starts private servers for tests: databases, Redis, S3 and a TCP proxy. They stop when
// the test ends. A test is skipped if its server is not installed. The databases listen on a Unix socket,
// and the caller imports their driver.
package servers

import (
	"context"
	"database/sql"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/seqsvr/seqsvr/internal/testkit/child"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

var must = testenv.Must

const startTimeout = 2 * time.Minute

// PostgreSQL starts a server with the given NAME=VALUE settings, and returns its data source name.
func PostgreSQL(t testing.TB, driver string, settings ...string) string {
	s := newServer(t, "postgres", "/usr/lib/postgresql/*/bin")
	must(t, child.Run(s.command("initdb", "--no-sync", "--auth=trust", "--username=test", "--encoding=UTF8", "--no-locale", s.dir+"/data")))
	args := []string{"-D", s.dir + "/data", "-k", s.dir, "-c", "listen_addresses="}
	for _, setting := range settings {
		args = append(args, "-c", setting)
	}
	source := "postgres:///postgres?user=test&sslmode=disable&host=" + s.dir
	s.serve(syscall.SIGQUIT, "postgres", args...)
	s.await(driver, source, "SELECT 1")
	return source
}

// Standby starts a copy of the PostgreSQL server on a loopback port, which streams from it. It returns its own loopback port.
func Standby(t testing.TB, driver, primaryPort string) (port string) {
	s := newServer(t, "postgres", "/usr/lib/postgresql/*/bin")
	must(t, child.Run(s.command("pg_basebackup", "--host=127.0.0.1", "--port="+primaryPort, "--username=test", "--pgdata="+s.dir+"/data",
		"--write-recovery-conf", "--no-sync", "--checkpoint=fast")))
	_, port, _ = net.SplitHostPort(testenv.FreeAddr(t))
	s.serve(syscall.SIGQUIT, "postgres", "-D", s.dir+"/data", "-k", s.dir, "-h", "127.0.0.1", "-p", port, "-c", "fsync=off")
	s.await(driver, "postgres://test@127.0.0.1:"+port+"/postgres?sslmode=disable", "SELECT 1")
	return port
}

// PgBouncer starts a pooler in transaction mode for a PostgreSQL server on a loopback port, and returns its
// own loopback port. It keeps no prepared statements.
func PgBouncer(t testing.TB, driver, serverPort string) (port string) {
	s := newServer(t, "pgbouncer", "/usr/sbin")
	_, port, _ = net.SplitHostPort(testenv.FreeAddr(t))
	settings := "[databases]\npostgres = host=127.0.0.1 port=" + serverPort + "\n[pgbouncer]\nlisten_addr = 127.0.0.1\nlisten_port = " + port +
		"\nunix_socket_dir =\nauth_type = trust\nauth_file = users\npool_mode = transaction\nignore_startup_parameters = extra_float_digits\n"
	must(t, os.WriteFile(s.dir+"/pgbouncer.ini", []byte(settings), 0o644))
	must(t, os.WriteFile(s.dir+"/users", []byte(`"test" ""`+"\n"), 0o644))
	s.serve(syscall.SIGKILL, "pgbouncer", "pgbouncer.ini")
	s.await(driver, "postgres://test@127.0.0.1:"+port+"/postgres?sslmode=disable", "SELECT 1")
	return port
}

// MariaDB starts a server with further options, and returns the data source name of an empty database.
func MariaDB(t testing.TB, driver string, options ...string) string {
	s := newServer(t, "mariadbd", "/usr/sbin")
	source := "root@unix(" + s.dir + "/socket)/"
	// A server that starts deletes the temporary tables in its tmpdir, which can crash another server that uses them.
	args := []string{"--no-defaults", "--datadir=" + s.dir + "/data", "--tmpdir=" + s.dir, "--innodb-log-file-size=8M"}
	install := exec.Command("mariadb-install-db", append(args, "--auth-root-authentication-method=normal", "--skip-test-db")...)
	install.Dir, install.SysProcAttr = s.dir, child.Attr(s.uid)
	must(t, child.Run(install))
	s.serve(syscall.SIGKILL, "mariadbd", slices.Concat(args, []string{"--socket=" + s.dir + "/socket", "--skip-networking"}, options)...)
	s.await(driver, source, "CREATE DATABASE IF NOT EXISTS test")
	return source + "test"
}

// MySQL is like MariaDB for MySQL itself, whose directory of binaries is in SEQ_MYSQL_BIN.
func MySQL(t testing.TB, driver string, options ...string) string {
	bin := os.Getenv("SEQ_MYSQL_BIN")
	if bin == "" {
		t.Skip("SEQ_MYSQL_BIN is not set")
	}
	// This server accepts root, and its binaries may be in a directory that no other user can reach.
	s := &server{t: t, bin: bin, dir: shortTempDir(t)}
	args := []string{"--no-defaults", "--user=root", "--datadir=" + s.dir + "/data", "--tmpdir=" + s.dir, "--innodb-redo-log-capacity=32M"}
	must(t, child.Run(s.command("mysqld", append(args, "--initialize-insecure")...)))
	args = append(args, "--socket="+s.dir+"/socket", "--skip-networking", "--mysqlx=0", "--performance-schema=0", "--skip-log-bin")
	s.serve(syscall.SIGKILL, "mysqld", append(args, options...)...)
	source := "root@unix(" + s.dir + "/socket)/"
	s.await(driver, source, "CREATE DATABASE IF NOT EXISTS test")
	return source + "test"
}

// shortTempDir is like t.TempDir, with a path that is short enough for a socket.
func shortTempDir(t testing.TB) string {
	dir, err := os.MkdirTemp("", "db")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return dir
}

// server runs a database server in a private directory. It drops root privileges, because the
// databases refuse to run as root.
type server struct {
	t        testing.TB
	bin, dir string
	uid      uint32
}

func newServer(t testing.TB, program, debianDir string) *server {
	found, _ := filepath.Glob(filepath.Join(debianDir, program))
	if path, err := exec.LookPath(program); err == nil {
		found = append(found, path)
	}
	if len(found) == 0 {
		t.Skipf("%s is not installed", program)
	}
	// The server's other programs are beside the target of a link.
	path, err := filepath.EvalSymlinks(found[len(found)-1])
	must(t, err)
	dir := shortTempDir(t)
	s := &server{t: t, bin: filepath.Dir(path), dir: dir}
	if os.Getuid() == 0 {
		nobody, err := user.Lookup("nobody")
		must(t, err)
		id, err := strconv.Atoi(nobody.Uid)
		must(t, err)
		must(t, os.Chown(dir, id, id))
		s.uid = uint32(id)
	}
	return s
}

func (s *server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.bin, program), args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, child.Attr(s.uid)
	return cmd
}

// serve starts the server, and stops it with the signal when the test ends.
func (s *server) serve(stop os.Signal, program string, args ...string) {
	p := child.StartFor(s.t, s.command(program, args...))
	s.t.Cleanup(func() { _ = p.Stop(context.Background(), stop) })
}

// await repeats a statement until the server has started and executes it.
func (s *server) await(driver, source, statement string) {
	db, err := sql.Open(driver, source)
	must(s.t, err)
	defer db.Close()
	testenv.EventuallySucceeds(s.t, startTimeout, func() error {
		_, err := db.Exec(statement)
		return err
	})
}
