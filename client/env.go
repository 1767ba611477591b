package client

import (
	"context"
	"os"
	"strings"
)

// DialEnv is like Dial, but takes its settings from the environment, as "seqctl user add --env" writes them:
//
//	SEQ_SERVER          the servers, separated by commas; required
//	SEQ_TOKEN           see WithToken
//	SEQ_CLUSTER_ID      see WithClusterID
//	SEQ_CA              see WithCAFile
//	SEQ_CERT, SEQ_KEY   see WithCertFiles
//
// An option takes the place of its variable.
func DialEnv(ctx context.Context, opts ...Option) (*Client, error) {
	env := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	servers := strings.Fields(strings.ReplaceAll(env("SEQ_SERVER"), ",", " "))
	if len(servers) == 0 {
		return nil, invalid(Key{}, "SEQ_SERVER is not set: want the host:port of one or more AllocSvrs, separated by commas")
	}
	fromEnv := []Option{WithClusterID(env("SEQ_CLUSTER_ID"))}
	if token := env("SEQ_TOKEN"); token != "" {
		fromEnv = append(fromEnv, WithToken(token))
	}
	if ca := env("SEQ_CA"); ca != "" {
		fromEnv = append(fromEnv, WithCAFile(ca))
	}
	if cert, key := env("SEQ_CERT"), env("SEQ_KEY"); cert != "" || key != "" {
		fromEnv = append(fromEnv, WithCertFiles(cert, key))
	}
	return Dial(ctx, servers, append(fromEnv, opts...)...)
}
