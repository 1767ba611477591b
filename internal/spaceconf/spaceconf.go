// Package spaceconf interprets the spaces setting, which declares the spaces that a cluster gets at
// bootstrap. A declaration never changes a running cluster: only an operator adds or switches a
// space there.
package spaceconf

import (
	"fmt"
	"slices"
	"strings"

	"github.com/seqsvr/seqsvr/internal/terms"
)

// Help describes the setting in the help of every command that has it.
const Help = "spaces to create at bootstrap, each NAME:uid[:MAX_UID] or NAME:name, followed by :exact for an exact space"

// Parse parses the setting. The order determines the space IDs, so it must not change after
// bootstrap.
func Parse(texts []string) ([]terms.Space, error) {
	if len(texts) == 0 || len(texts) > terms.SpacesMax {
		return nil, fmt.Errorf("%d spaces: at least one is needed, and at most %d are allowed", len(texts), terms.SpacesMax)
	}
	var spaces []terms.Space
	for i, text := range texts {
		s, err := terms.ParseSpace(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		if !terms.IsLabel(s.Name) {
			return nil, fmt.Errorf("%q: the name: want 1 to %d letters, digits, '-', '_' and '.'", text, terms.LabelBytesMax)
		}
		if _, twice := named(spaces, s.Name); twice {
			return nil, fmt.Errorf("%q: a space %q is listed before it: each name once", text, s.Name)
		}
		s.ID = terms.SpaceID(i + 1)
		spaces = append(spaces, s)
	}
	return spaces, nil
}

func named(spaces []terms.Space, name string) (terms.Space, bool) {
	i := slices.IndexFunc(spaces, func(s terms.Space) bool { return s.Name == name })
	if i < 0 {
		return terms.Space{}, false
	}
	return spaces[i], true
}

// Texts formats spaces as the setting lists them.
func Texts(spaces []terms.Space) []string {
	var texts []string
	for _, s := range spaces {
		text := s.String()
		if s.Exact {
			text += terms.ExactSuffix
		}
		texts = append(texts, text)
	}
	return texts
}

// Default returns the spaces of a new cluster whose configuration lists none. The space conv is exact,
// because it gets the names of callers who choose no space, and a Redis reply cannot declare a gap.
func Default() []terms.Space {
	spaces := terms.DefaultSpaces()
	spaces[1].Exact = true
	return spaces
}

// Development returns the spaces of seqsvr dev --chat: the default ones, and an exact one for
// conversations. It is not among the defaults because the position of a space is its Redis
// database, which a new default would shift for all spaces that are added or restored later.
func Development() []terms.Space {
	return append(Default(), terms.Space{ID: 3, Name: "chat", Kind: terms.KindName, Exact: true})
}

// Unmet describes, with a remedy, the first space that is declared exact but is ordinary or missing
// in the cluster. It returns "" if there is none. A declaration without ":exact" says nothing about
// the mode, because seqctl may have switched the space. Neither does the declaration of conv: the
// default and every shipped list declare it exact, also to a cluster or backup in which it is ordinary.
func Unmet(declared, cluster []terms.Space) string {
	for _, want := range declared {
		have, exists := named(cluster, want.Name)
		switch {
		case !want.Exact || have.Exact || want.Name == terms.GeneratorSpace:
		case exists:
			return fmt.Sprintf("%s is declared exact, but is ordinary: run seqctl space set %[1]s --exact, or change the spaces setting", want.Name)
		default:
			return fmt.Sprintf("%s is declared exact, but does not exist: run seqctl space add %s --exact", want.Name, want)
		}
	}
	return ""
}
