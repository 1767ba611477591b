package security

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/certs"
	"github.com/seqsvr/seqsvr/internal/files"
)

const (
	authorityCert = "ca.crt"
	authorityKey  = "ca.key"
	// authorityDays and certDays are the default validity periods of CA and other certificates.
	authorityDays = 3650
	certDays      = 365
)

type certsFlags struct {
	dir, cluster string
	days         int
}

func (f *certsFlags) valid() time.Duration { return time.Duration(f.days) * 24 * time.Hour }

func CertsCommand(a *app.App) *cobra.Command {
	return app.Group(&cobra.Command{
		Use: "certs",
		// Ignore the TLS settings. These commands make no connections, and the files named by
		// SEQ_CA and SEQ_CERT may not exist yet.
		PersistentPreRunE: func(*cobra.Command, []string) error {
			a.TLS = cli.TLS{}
			return a.Check()
		},
		Short: "Create TLS certificates for nodes and users",
		Long: `Create TLS certificates for nodes and users.

init creates a certificate authority (CA). The cluster trusts anything signed with ca.key,
so keep that file off its machines. Each node needs its own certificate and key, and ca.crt.
Running nodes reload replaced files without dropping connections.`,
		Example: `  seqctl certs init pki
  seqctl certs node s1 10.0.0.1 --dir pki      # pki/s1.crt and pki/s1.key
  seqctl certs client alice --dir pki
  seqctl certs renew pki`,
	}, certsInitCommand(a), certsNodeCommand(a), certsClientCommand(a), certsRenewCommand(a), certsRotateCommand(a))
}

func certsInitCommand(a *app.App) *cobra.Command {
	f := &certsFlags{}
	c := &cobra.Command{
		Use:     "init DIR",
		Short:   "Create a certificate authority in a directory",
		Example: `  seqctl certs init pki --cluster chat`,
		Args:    cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			pem, err := certs.NewAuthority(f.cluster, f.valid())
			if err != nil {
				return err
			}
			if err := files.MkdirAll(args[0], 0o700); err != nil {
				return err
			}
			// Replacing a CA would lock out all nodes that it has signed.
			if _, err := os.Stat(filepath.Join(args[0], authorityKey)); !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("%s already contains a certificate authority: choose another directory", args[0])
			}
			return writeCerts(a, filepath.Join(args[0], "ca"), pem)
		},
	}
	c.Flags().StringVar(&f.cluster, "cluster", "seqsvr", "name of the cluster, as in the nodes' configuration")
	c.Flags().IntVar(&f.days, "days", authorityDays, "validity period")
	return c
}

func certsNodeCommand(a *app.App) *cobra.Command {
	f := &certsFlags{}
	c := &cobra.Command{
		Use:   "node NAME [HOST…]",
		Short: "Create a node certificate for the hosts that clients connect to",
		Long: `Create a node certificate for the hosts that clients connect to: names or addresses,
as in the node's rpc_advertise. localhost, 127.0.0.1 and ::1 are always included.
To renew a certificate with all its names, use seqctl certs renew.`,
		Example: `  seqctl certs node a1 10.0.0.1 a1.seq.example.org --dir pki`,
		Args:    cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			hosts := slices.Concat(args[1:], []string{"localhost", "127.0.0.1", "::1"})
			for _, h := range hosts {
				if _, _, err := net.SplitHostPort(h); err == nil || h == "" {
					return cli.Usagef("%q: want a host without a port", h)
				}
			}
			return certify(a, f, args[0], func(by *certs.Authority) (certs.PEM, error) { return by.Node(args[0], hosts, f.valid()) })
		},
	}
	f.declare(c)
	return c
}

func certsClientCommand(a *app.App) *cobra.Command {
	f := &certsFlags{}
	c := &cobra.Command{
		Use:   "client NAME",
		Short: "Create a client certificate for a user",
		Example: `  seqctl certs client alice --dir pki
  seqctl --ca pki/ca.crt --cert pki/alice.crt --key pki/alice.key status`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return certify(a, f, args[0], func(by *certs.Authority) (certs.PEM, error) { return by.User(args[0], f.valid()) })
		},
	}
	f.declare(c)
	return c
}

func (f *certsFlags) declare(c *cobra.Command) {
	c.Flags().StringVar(&f.dir, "dir", ".", "directory of the certificate authority; new files are written there")
	c.Flags().IntVar(&f.days, "days", certDays, "validity period")
}

func certify(a *app.App, f *certsFlags, name string, sign func(*certs.Authority) (certs.PEM, error)) error {
	if strings.ContainsAny(name, "/\\%? ") || name == "" || name == "ca" {
		return cli.Usagef("%q is not a valid node or user name", name)
	}
	by, err := certs.OpenAuthority(filepath.Join(f.dir, authorityCert), filepath.Join(f.dir, authorityKey))
	if err != nil {
		return fmt.Errorf("no certificate authority in %s: %w: create one with seqctl certs init, or name its "+
			"directory with --dir", f.dir, err)
	}
	if err := certs.CheckCA(by.Certificate()); err != nil {
		return err
	}
	pem, err := sign(by)
	if err != nil {
		return err
	}
	return writeCerts(a, filepath.Join(f.dir, name), pem)
}

// writeCerts replaces each file atomically, so that a node never reads a partial file.
func writeCerts(a *app.App, at string, pem certs.PEM) error {
	paths := []string{at + ".crt", at + ".key"}
	if err := files.Replace(paths[0], pem.Cert, 0o644); err != nil {
		return err
	}
	if err := files.Replace(paths[1], pem.Key, 0o600); err != nil {
		return err
	}
	a.Result(map[string][]string{"files": paths}, "%s\n", strings.Join(paths, "\n"))
	return nil
}
