package numbers

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/pflag"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/internal/counters"
	"github.com/seqsvr/seqsvr/internal/certs"
)

type redisInput struct {
	address, user, prefix string
	useTLS                bool
	ca, cert, key         string
	selection             counters.RedisSelection
	source                counters.RedisSource
	// True if --strip-prefix was passed, even with an empty value.
	rename bool
	// otherDatabases lists the source's other databases that have keys, once it has been read.
	otherDatabases []int
}

func (in *redisInput) declare(fs *pflag.FlagSet) {
	fs.BoolVar(&in.useTLS, "redis-tls", false, "connect to Redis with TLS, like rediss://")
	fs.StringVar(&in.ca, "redis-ca", "", "CA certificate file for Redis (default the system's CAs)")
	fs.StringVar(&in.cert, "redis-cert", "", "client certificate file for Redis")
	fs.StringVar(&in.key, "redis-key", "", "private key file for --redis-cert")
	fs.StringVar(&in.source.SentinelMaster, "sentinel-master", "", "master name, if --redis is a Sentinel")
	fs.BoolVar(&in.selection.Hashes, "hashes", false, "also import every field of Redis hashes, for HINCRBY")
	fs.StringVar(&in.selection.HashField, "hash-field", "", "import only this field of Redis hashes; with --strip-prefix it becomes the key's own counter")
	fs.StringVar(&in.prefix, "strip-prefix", "", "remove this prefix from Redis keys; the default pattern becomes PREFIX*")
}

var globEscaper = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`)

// endsInsidePassword matches a URL whose password contains an unescaped /, ? or #. A URL parser
// would mistake part of that password for the host.
var endsInsidePassword = regexp.MustCompile(`^rediss?://.*[/?#].*@`)

// configure sets in.source from the flags. If the URL has a database number, it is stored in *db.
func (in *redisInput) configure(fs *pflag.FlagSet, db *int) error {
	address := in.address
	if !strings.Contains(address, "://") {
		address = "redis://" + address
	}
	o, err := redis.ParseURL(address)
	if err != nil || endsInsidePassword.MatchString(address) { // the error may contain the password
		return cli.Usagef("--redis: want HOST:PORT or redis[s]://[USER:PASSWORD@]HOST:PORT[/DB], with special characters percent-encoded")
	}
	u, _ := url.Parse(address)
	if u.Query().Has("db") || o.Network != "unix" && strings.Trim(u.Path, "/") != "" {
		if fs.Changed("db") && *db != o.DB {
			return cli.Usagef("--db %d contradicts database %d in the URL", *db, o.DB)
		}
		*db = o.DB
	}
	if o.DB = *db; o.DB < 0 {
		return cli.Usagef("--db %d: want a database number from 0", o.DB)
	}
	o.Username, o.Password = cmp.Or(in.user, o.Username), cmp.Or(o.Password, os.Getenv("REDIS_PASSWORD"))
	if err := in.configureTLS(o); err != nil {
		return err
	}
	in.source.Options, in.source.SentinelPassword = *o, os.Getenv("REDIS_SENTINEL_PASSWORD")
	if in.rename = fs.Changed("strip-prefix"); !fs.Changed("pattern") {
		in.selection.Pattern = globEscaper.Replace(in.prefix) + "*"
	}
	return nil
}

func (in *redisInput) configureTLS(o *redis.Options) (err error) {
	if o.TLSConfig == nil && (in.useTLS || in.ca+in.cert+in.key != "") {
		host, _, _ := net.SplitHostPort(o.Addr)
		o.TLSConfig = &tls.Config{ServerName: host}
	}
	if in.ca != "" {
		if o.TLSConfig.RootCAs, err = certs.Roots(in.ca); err != nil {
			return cli.Usagef("--redis-ca: %w", err)
		}
	}
	if in.cert+in.key != "" {
		pair, err := tls.LoadX509KeyPair(in.cert, in.key)
		if err != nil {
			return cli.Usagef("--redis-cert and --redis-key: %w", err)
		}
		o.TLSConfig.Certificates = []tls.Certificate{pair}
	}
	return nil
}

func (in *redisInput) read(ctx context.Context, visit func(counters.Row) error) (string, error) {
	in.selection.NoteOtherDatabase = func(n int) { in.otherDatabases = append(in.otherDatabases, n) }
	return in.source.Scan(ctx, in.selection, func(row counters.Row) error {
		if !in.rename || row.Err != nil {
			return visit(row)
		}
		if key, ok := strings.CutPrefix(row.Key, in.prefix); ok && key != "" {
			row.Key, row.IsField = key, row.IsField && in.selection.HashField == ""
		} else {
			row.Err = fmt.Errorf("it is not %q followed by a name", in.prefix)
		}
		return visit(row)
	})
}
