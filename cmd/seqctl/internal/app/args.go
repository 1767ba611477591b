package app

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/seqsvr/seqsvr/client"
	"github.com/seqsvr/seqsvr/cmd/internal/cli"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
)

// Count is how many numbers to allocate.
type Count int64

func (n *Count) String() string { return strconv.FormatInt(int64(*n), 10) }
func (n *Count) Type() string   { return "COUNT" }
func (n *Count) Set(text string) error {
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil || v < 1 || v > math.MaxUint32 {
		return fmt.Errorf("want a whole number from 1 to %d", uint32(math.MaxUint32))
	}
	*n = Count(v)
	return nil
}

func SomeKeys(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.Usagef("no key given: see %s --help", c.CommandPath())
	}
	return nil
}

func OneKey(c *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usagef("want one key, got %d: see %s --help", len(args), c.CommandPath())
	}
	return nil
}

// Group makes c a parent command that only holds the given subcommands.
func Group(c *cobra.Command, below ...*cobra.Command) *cobra.Command {
	c.Args = cobra.NoArgs
	c.RunE = func(c *cobra.Command, _ []string) error { return c.Help() }
	c.AddCommand(below...)
	return c
}

// Arguments returns a validator that requires from least to most arguments, none of them empty. Its error
// message is "want " + what.
func Arguments(least, most int, what string) cobra.PositionalArgs {
	return func(_ *cobra.Command, args []string) error {
		if len(args) < least || len(args) > most || slices.Contains(args, "") {
			return cli.Usagef("want %s", what)
		}
		return nil
	}
}

// One is Arguments for exactly one.
func One(what string) cobra.PositionalArgs { return Arguments(1, 1, what) }

// OneNode requires exactly one node name as argument.
var OneNode = One("the name of one node: see seqctl nodes")

// CheckKeys rejects malformed keys without contacting a server. Keys in the default space must be
// integers. For other spaces, it checks only the length.
func (a *App) CheckKeys(texts []string) error {
	for _, text := range texts {
		switch {
		case text == "":
			return cli.Usagef(`key "" is empty: want a uid or a name`)
		case a.Space == client.DefaultSpace:
			if _, err := strconv.ParseUint(text, 10, 64); err != nil {
				return cli.Usagef("key %q is not a uid: want an integer from 0 to the space's largest, or --space NAME for a space of names", text)
			}
		case len(text) > terms.NameBytesMax:
			return cli.Usagef("key %q… has %d bytes: at most %d are allowed", text[:16], len(text), terms.NameBytesMax)
		case !utf8.ValidString(text):
			return cli.Usagef("key %q is not valid UTF-8: encode it", text)
		}
	}
	return nil
}

// KeysOf parses keys by the rules of the selected space. It fails if any key is invalid.
func (a *App) KeysOf(t *client.Table, texts []string) ([]client.Key, error) {
	space, ok := t.Space(a.Space)
	if !ok {
		return nil, cli.Usagef("there is no space %q: the cluster has %s; seqctl space add creates one",
			a.Space, strings.Join(terms.LiveNames(t.Spaces), ", "))
	}
	if space.Dropped {
		return nil, cli.Usagef("%s", status.DroppedSpace(space.Name).Message)
	}
	var keys []client.Key
	for _, text := range texts {
		if _, err := space.Parse(text); err != nil {
			reason := strings.TrimPrefix(err.Error(), terms.ErrBadKey.Error()+": ")
			return nil, cli.Usagef("key %q of space %s: %s: correct the key, or see --space", text, a.Space, reason)
		}
		keys = append(keys, client.In(a.Space, text))
	}
	return keys, nil
}
