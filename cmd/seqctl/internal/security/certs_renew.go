package security

import (
	"crypto/x509"
	"fmt"
	"io/fs"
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
	"github.com/seqsvr/seqsvr/internal/wire/nodeaddr"
)

// prometheusBundle is the copy of ca.crt in the Prometheus job that seqsvr init writes.
const prometheusBundle = "admin/prometheus/seqsvr-ca.crt"

// pki is a directory written by seqsvr init or seqctl certs init.
type pki struct {
	*certs.Authority
	caDir string
	// p.trusted lists the CA certificates in caDir/ca.crt. There are two during a CA rotation.
	trusted []*x509.Certificate
	// The paths of all ca.crt files, with the CA directory's own file last.
	bundles []string
	issued  []issuedCert
	written []string
}

type issuedCert struct {
	*x509.Certificate
	path string
}

func openPKI(dir string) (p *pki, err error) {
	p = &pki{caDir: filepath.Join(dir, "ca")}
	if _, err := os.Stat(filepath.Join(dir, authorityKey)); err == nil {
		p.caDir = dir
	}
	own := filepath.Join(p.caDir, authorityCert)
	if p.Authority, err = certs.OpenAuthority(own, filepath.Join(p.caDir, authorityKey)); err != nil {
		return nil, fmt.Errorf("no certificate authority in %s: %w: name the directory that seqsvr init or seqctl certs init wrote", dir, err)
	}
	if p.trusted, err = certs.ReadAll(own); err != nil {
		return nil, err
	}
	for _, pattern := range []string{"*.crt", "*/*.crt"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // Glob fails only for a malformed pattern.
		for _, name := range names {
			if err := p.add(filepath.Join(dir, name), own); err != nil {
				return nil, err
			}
		}
	}
	// This file is only a copy of the CA bundle. A manual rotation may have left it outdated, so its
	// contents are not checked.
	forPrometheus := filepath.Join(dir, prometheusBundle)
	if _, err := os.Stat(forPrometheus); err == nil {
		p.bundles = append(p.bundles, forPrometheus)
	}
	p.bundles = append(p.bundles, own)
	return p, nil
}

// add records a certificate file. It rejects a file from another CA, because replacing that file
// would lock its holder out.
func (p *pki) add(path, own string) error {
	all, err := certs.ReadAll(path)
	if err != nil {
		return err
	}
	known := func(c *x509.Certificate) bool {
		return slices.ContainsFunc(p.trusted, func(ca *x509.Certificate) bool { return c.CheckSignatureFrom(ca) == nil })
	}
	switch {
	case !slices.ContainsFunc(all, known):
		return fmt.Errorf("%s is not from the certificate authority in %s: nothing was written: move that file away, or put the current CA there", path, p.caDir)
	case filepath.Base(path) != authorityCert:
		p.issued = append(p.issued, issuedCert{all[0], path})
	case path != own:
		p.bundles = append(p.bundles, path)
	}
	return nil
}

func (p *pki) write(path string, content []byte, mode os.FileMode) error {
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	if err := files.Replace(path, content, mode); err != nil {
		return fmt.Errorf("%w: run the command again before you copy any file", err)
	}
	p.written = append(p.written, path)
	return nil
}

func (p *pki) writeBundles(content []byte) error {
	for _, path := range p.bundles {
		if err := p.write(path, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

func (p *pki) report(a *app.App, next string) {
	a.Result(map[string][]string{"files": p.written}, "%s\n", strings.Join(p.written, "\n"))
	fmt.Fprintln(a.Err, next)
}

func certsRenewCommand(a *app.App) *cobra.Command {
	f := &certsFlags{}
	var addHosts []string
	c := &cobra.Command{
		Use:   "renew DIR",
		Short: "Renew all certificates in a directory, keeping their names",
		Long: `Renew all node and user certificates in a directory written by seqsvr init or
seqctl certs init. Each gets a new key and keeps every name.

Copy each node's files to its machine afterwards. Running nodes reload them.`,
		Example: `  seqctl certs renew cluster
  seqctl certs renew cluster --add-host n1=10.0.5.1`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			if f.days < 1 || f.days > authorityDays {
				return cli.Usagef("--days %d: want 1 to %d", f.days, authorityDays)
			}
			p, err := openPKI(args[0])
			if err != nil {
				return err
			}
			if err := p.renew(addHosts, f.valid()); err != nil {
				return err
			}
			if end := p.Certificate().NotAfter; time.Until(end) < f.valid() {
				fmt.Fprintf(a.Err, "warning: the CA expires first, on %s: run seqctl certs rotate-ca\n", end.Format(time.DateOnly))
			}
			if len(p.trusted) > 1 {
				fmt.Fprintln(a.Err, "The new CA has signed these. A client that has not loaded the new ca.crt fails at its next connection, "+
					"which may be days later: restart such clients before you copy the files.")
			}
			p.report(a, "Copy each node's certificate and key to its machine. Running nodes reload them.")
			return nil
		},
	}
	c.Flags().IntVar(&f.days, "days", certDays, "validity period")
	c.Flags().StringSliceVar(&addHosts, "add-host", nil, "one more name or address for a node's certificate, as NODE=HOST")
	return c
}

// renew signs all certificates before it writes any file.
func (p *pki) renew(addHosts []string, valid time.Duration) (err error) {
	if len(p.issued) == 0 {
		return fmt.Errorf("there are no certificates to renew beside %s", p.caDir)
	}
	if err := certs.CheckCA(p.Certificate()); err != nil {
		return err
	}
	hosts := map[string][]string{}
	for _, text := range addHosts {
		node, host, _ := strings.Cut(text, "=")
		known := slices.ContainsFunc(p.issued, func(c issuedCert) bool { return c.Subject.CommonName == node })
		if !known || nodeaddr.CheckHost(strings.TrimPrefix(host, "*.")) != nil {
			return cli.Usagef("--add-host %q: want NODE=HOST, for a node that has a certificate here", text)
		}
		hosts[node] = append(hosts[node], strings.TrimSuffix(host, "."))
	}
	renewed := make([]certs.PEM, len(p.issued))
	for i, old := range p.issued {
		if renewed[i], err = p.Renew(old.Certificate, hosts[old.Subject.CommonName], valid); err != nil {
			return fmt.Errorf("%s: %w: nothing was written", old.path, err)
		}
	}
	for i, old := range p.issued {
		if err := p.write(strings.TrimSuffix(old.path, ".crt")+".key", renewed[i].Key, 0o600); err != nil {
			return err
		}
		if err := p.write(old.path, renewed[i].Cert, 0o644); err != nil {
			return err
		}
	}
	return nil
}

const reloadClients = `Nodes, and SDKs that were given the path of ca.crt (Go: client.WithCAFile), reread it.
Restart every other client before you renew: Redis, HTTP and gRPC clients, Prometheus,
proxies, and Go programs that load the file themselves.`

func certsRotateCommand(a *app.App) *cobra.Command {
	var finish bool
	c := &cobra.Command{
		Use:   "rotate-ca DIR [--finish]",
		Short: "Replace the certificate authority of a directory",
		Long: `Replace the certificate authority (CA) of a directory written by seqsvr init or seqctl certs init.

The first run adds a new CA to every ca.crt; it signs everything from then on. After seqctl certs
renew, --finish removes the old CA. Copy the files to all nodes and clients after each step.

` + reloadClients,
		Example: `  seqctl certs rotate-ca cluster
  seqctl certs renew cluster
  seqctl certs rotate-ca cluster --finish`,
		Args: cobra.ExactArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			p, err := openPKI(args[0])
			if err != nil {
				return err
			}
			step, next := p.beginRotation, "Copy ca.crt to every node and client.\n"+reloadClients+"\nThen run seqctl certs renew."
			if finish {
				step, next = p.finishRotation, "Copy ca.crt to every node and client."
			}
			if finish && len(p.trusted) == 1 {
				next = "warning: no rotation is under way, so no CA was removed. To start one, run this command without --finish.\n" +
					"If you have just finished one, copy ca.crt to every node and client."
			}
			if err := step(); err != nil {
				return err
			}
			p.report(a, next)
			return nil
		},
	}
	c.Flags().BoolVar(&finish, "finish", false, "stop trusting the old CA")
	return c
}

// beginRotation creates a new CA. It replaces the CA key last, so that an interrupted run leaves
// the old CA in use and can be repeated.
func (p *pki) beginRotation() error {
	if len(p.trusted) > 1 && p.trusted[0].Equal(p.Certificate()) {
		return fmt.Errorf("a rotation is under way in %s: run seqctl certs renew, then this command with --finish", p.caDir)
	}
	next, err := certs.NewAuthority(p.Cluster(), authorityDays*24*time.Hour)
	if err != nil {
		return err
	}
	if err := p.writeBundles(slices.Concat(next.Cert, certs.Encode(p.trusted...))); err != nil {
		return err
	}
	return p.write(filepath.Join(p.caDir, authorityKey), next.Key, 0o600)
}

func (p *pki) finishRotation() error {
	for _, c := range p.issued {
		if c.CheckSignatureFrom(p.Certificate()) != nil {
			return fmt.Errorf("%s is still signed by the old CA: nothing was written: run seqctl certs renew and copy the files first", c.path)
		}
	}
	return p.writeBundles(certs.Encode(p.Certificate()))
}
