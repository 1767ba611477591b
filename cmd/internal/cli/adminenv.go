package cli

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/files"
)

// This file reads and changes the lists of servers in the admin/env file of seqsvr init.

// directoryLine lists the nodes of the first Set. It is written if they are not the servers in SEQ_SERVER.
var directoryLine = regexp.MustCompile(`(?m)^seq_first_set=['"]?([^'"\s]*)['"]?\n?`)

// serverLine lists the nodes of all Sets. Without a directoryLine, they all belong to the first.
var serverLine = regexp.MustCompile(`(?m)^export SEQ_SERVER=['"]?([^'"\s]+)['"]?$`)

// ErrNoServers means that the file has no line with the servers.
var ErrNoServers = errors.New("does not set SEQ_SERVER")

// AdminEnvServers holds the client addresses of the nodes.
type AdminEnvServers struct {
	// All is the value of SEQ_SERVER.
	All []string
	// FirstSet is where the nodes of a further Set find the directory. A separate store is listed with
	// the client port from which its own ports derive.
	FirstSet []string
}

// ReadAdminEnv returns the file's addresses.
func ReadAdminEnv(path string) (AdminEnvServers, error) {
	env, err := files.ReadSettings(path)
	if err != nil {
		return AdminEnvServers{}, err
	}
	all := serverLine.FindSubmatch(env)
	if all == nil {
		return AdminEnvServers{}, fmt.Errorf("%s %w", path, ErrNoServers)
	}
	first := directoryLine.FindSubmatch(env)
	if first == nil {
		first = all
	}
	return AdminEnvServers{All: split(all[1]), FirstSet: split(first[1])}, nil
}

func split(list []byte) []string {
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == ',' })
}

// WriteAdminEnv replaces the addresses, and keeps the rest of the file and its mode.
func WriteAdminEnv(path string, s AdminEnvServers) error {
	env, err := files.ReadSettings(path)
	if err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	lines := "export SEQ_SERVER='" + strings.Join(s.All, ",") + "'"
	if !slices.Equal(s.All, s.FirstSet) {
		lines += "\nseq_first_set='" + strings.Join(s.FirstSet, ",") + "'"
	}
	env = directoryLine.ReplaceAllLiteral(env, nil)
	return files.Replace(path, serverLine.ReplaceAllLiteral(env, []byte(lines)), info.Mode().Perm())
}
