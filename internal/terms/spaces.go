package terms

import (
	"fmt"
	"slices"
	"strings"
)

// This file interprets the spaces setting, which declares the spaces that a cluster gets at
// bootstrap. A declaration never changes a running cluster: only an operator adds or switches a
// space there.

// SpacesHelp describes the setting in the help of every command that has it.
const SpacesHelp = "spaces to create at bootstrap, each NAME:uid[:MAX_UID] or NAME:name, followed by :exact for an exact space"

// ParseSpaces parses the setting. The order determines the space IDs, so it must not change after
// bootstrap.
func ParseSpaces(texts []string) ([]Space, error) {
	if len(texts) == 0 || len(texts) > SpacesMax {
		return nil, fmt.Errorf("%d spaces: at least one is needed, and at most %d are allowed", len(texts), SpacesMax)
	}
	var spaces []Space
	for i, text := range texts {
		s, err := ParseSpace(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}
		if !IsLabel(s.Name) {
			return nil, fmt.Errorf("%q: the name: want 1 to %d letters, digits, '-', '_' and '.'", text, LabelBytesMax)
		}
		if _, twice := SpaceNamed(spaces, s.Name); twice {
			return nil, fmt.Errorf("%q: a space %q is listed before it: each name once", text, s.Name)
		}
		s.ID = SpaceID(i + 1)
		spaces = append(spaces, s)
	}
	return spaces, nil
}

// SpaceNamed finds a space by name.
func SpaceNamed(spaces []Space, name string) (Space, bool) {
	i := slices.IndexFunc(spaces, func(s Space) bool { return s.Name == name })
	if i < 0 {
		return Space{}, false
	}
	return spaces[i], true
}

// SpaceTexts formats spaces as the setting lists them.
func SpaceTexts(spaces []Space) []string {
	var texts []string
	for _, s := range spaces {
		text := s.String()
		if s.Exact {
			text += ExactSuffix
		}
		texts = append(texts, text)
	}
	return texts
}

// DefaultSpaceTexts returns the spaces of a new cluster whose configuration lists none. The space conv is exact,
// because it gets the names of callers who choose no space, and a Redis reply cannot declare a gap.
func DefaultSpaceTexts() []Space {
	spaces := DefaultSpaces()
	spaces[1].Exact = true
	return spaces
}

// DevelopmentSpaceTexts returns the spaces of seqsvr dev --chat: the default ones, and an exact one for
// conversations. It is not among the defaults because the position of a space is its Redis
// database, which a new default would shift for all spaces that are added or restored later.
func DevelopmentSpaceTexts() []Space {
	return append(DefaultSpaceTexts(), Space{ID: 3, Name: "chat", Kind: KindName, Exact: true})
}

// UnmetSpaces describes, with a remedy, the first space that is declared exact but is ordinary or missing
// in the cluster. It returns "" if there is none. A declaration without ":exact" says nothing about
// the mode, because seqctl may have switched the space. Neither does the declaration of conv: the
// default and every shipped list declare it exact, also to a cluster or backup in which it is ordinary.
func UnmetSpaces(declared, cluster []Space) string {
	for _, want := range declared {
		have, exists := SpaceNamed(cluster, want.Name)
		switch {
		case !want.Exact || have.Exact || want.Name == GeneratorSpace:
		case exists:
			return fmt.Sprintf("%s is declared exact, but is ordinary: run seqctl space set %[1]s --exact, or change the spaces setting", want.Name)
		default:
			return fmt.Sprintf("%s is declared exact, but does not exist: run seqctl space add %s --exact", want.Name, want)
		}
	}
	return ""
}
