package security

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/allsets"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/brief"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// appEnv is what the SDKs read from their environment, besides the token.
type appEnv struct {
	urls, servers []string
	ca, clusterID string
}

// findAppEnv asks every Set for the addresses of its running AllocSvrs. The file must outlive them, so a pool's
// common name stands for its members, and the Go SDK also gets the separate stores.
func findAppEnv(ctx context.Context, a *app.App) (env appEnv, err error) {
	scheme := "http://"
	if a.Dialer.TLS != nil {
		scheme = "https://"
	}
	if a.TLS.CA != "" {
		if env.ca, err = filepath.Abs(a.TLS.CA); err != nil {
			return env, err
		}
	}
	status, err := allsets.Ask(ctx, a)
	if err != nil {
		return env, err
	}
	if err := status.Incomplete(); err != nil {
		fmt.Fprintf(a.Err, "warning: the file lacks some nodes: %v\n", err)
	}
	env.clusterID = status.ClusterID
	var stores []string
	for _, set := range status.Sets {
		for _, node := range set.Allocs {
			if node.Addr != "" {
				env.servers = append(env.servers, lastingAddr(node.ID, node.Addr))
			}
			if node.HTTPAddr != "" {
				env.urls = append(env.urls, scheme+lastingAddr(node.ID, node.HTTPAddr))
			}
		}
		for _, store := range set.Said.GetStores() {
			sharesNode := func(n *seqpb.AllocStatus) bool { return n.Id == store.Id }
			if store.Addr != "" && !slices.ContainsFunc(slices.Concat(set.Said.Allocs, set.Said.Lost), sharesNode) {
				stores = append(stores, store.Addr)
			}
		}
	}
	slices.Sort(env.servers)
	env.servers = append(slices.Compact(env.servers), stores...)
	slices.Sort(env.urls)
	env.urls = slices.Compact(env.urls)
	if len(env.urls) == 0 {
		return env, errors.New("no AllocSvr serves HTTP, so --env has no address to write: nothing was changed: see seqctl status, or use --out")
	}
	// No quoting of these characters means the same to a shell, systemd and Node.js.
	if text := env.ca + env.clusterID + strings.Join(slices.Concat(env.urls, env.servers), ""); strings.ContainsAny(text, "'\r\n") {
		return env, fmt.Errorf("--env cannot hold a quote or a line break, as in %q or %q: nothing was changed: move the CA file, or use --out", env.ca, env.urls)
	}
	return env, nil
}

// lastingAddr returns a node's address, or for a member of a pool, the same port at the pool's common name.
func lastingAddr(node, addr string) string {
	_, port, err := net.SplitHostPort(addr)
	if pool := terms.PoolOf(node); pool != "" && err == nil {
		return net.JoinHostPort(pool, port)
	}
	return addr
}

// file returns the variables, with the token, as the lines of an environment file.
func (e appEnv) file(token string) string {
	lines := []string{assignment("SEQ_URLS", strings.Join(e.urls, ",")), assignment(app.ServerVariable, strings.Join(e.servers, ","))}
	if e.ca != "" {
		lines = append(lines, assignment("SEQ_CA", e.ca))
	}
	return strings.Join(append(lines, assignment(cli.TokenVariable, token), assignment("SEQ_CLUSTER_ID", e.clusterID)), "\n")
}

var plainValue = regexp.MustCompile(`^[\w./:,@+\[\]-]*$`)

// assignment quotes only where it must, because "docker run --env-file" keeps the quotes.
func assignment(name, value string) string {
	if plainValue.MatchString(value) {
		return name + "=" + value
	}
	return name + "='" + value + "'"
}

func addUserWithEnv(ctx context.Context, a *app.App, u *seqpb.User, path string) error {
	env, err := findAppEnv(ctx, a)
	if err != nil {
		return err
	}
	_, err = tokenFile(path).issueAs("--env", env.file, func(hash []byte) error {
		u.TokenHash = hash
		return changeUser(ctx, a, &seqpb.UserAddRequest{User: u})
	})
	if err != nil {
		return err
	}
	u.HasToken = true
	a.AsJSON(userOf(u, ""))
	fmt.Fprintf(a.Err, "The environment of %s is in %s, with these nodes: %s.\n", u.Name, path, brief.List(env.urls))
	if env.ca != "" {
		fmt.Fprintf(a.Err, "On another machine, it also needs a copy of %s.\n", env.ca)
	}
	return nil
}
