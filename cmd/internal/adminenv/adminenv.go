// Package adminenv reads and changes the list of servers in the admin/env file of seqsvr init.
package adminenv

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/seqsvr/seqsvr/internal/files"
)

// serverLine lists the nodes of the first Set.
var serverLine = regexp.MustCompile(`(?m)^export SEQ_SERVER=['"]?([^'"\s]+)['"]?$`)

// ErrNoServers means that the file has no line with the servers.
var ErrNoServers = errors.New("does not set SEQ_SERVER")

// Servers returns the addresses in SEQ_SERVER.
func Servers(path string) ([]string, error) {
	env, err := files.ReadSettings(path)
	if err != nil {
		return nil, err
	}
	line := serverLine.FindSubmatch(env)
	if line == nil {
		return nil, fmt.Errorf("%s %w", path, ErrNoServers)
	}
	return strings.Split(string(line[1]), ","), nil
}

// SetServers replaces the addresses in SEQ_SERVER, and keeps the rest of the file and its mode.
func SetServers(path string, servers []string) error {
	env, err := files.ReadSettings(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	line := "export SEQ_SERVER='" + strings.Join(servers, ",") + "'"
	return files.Replace(path, serverLine.ReplaceAllLiteral(env, []byte(line)), info.Mode().Perm())
}
