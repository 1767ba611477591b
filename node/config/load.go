package config

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/seqsvr/seqsvr/internal/decimalflag"
	"github.com/seqsvr/seqsvr/internal/files"
)

// Keys holds a binary's declared settings and the source of each value.
type Keys struct {
	fs     *pflag.FlagSet
	source map[string]string // where each flag was set; no entry if it has its default value
	file   string
	// names maps StoreSvr and AllocSvr flag names to those of the combined binary.
	names    map[string]string
	warnings *[]error
}

const secretAnnotation = "secret"

// NewKeys calls the given function to declare the settings, and adds them to the flag set. Flags
// that were already in the set, such as --help and --config, do not count as settings.
func NewKeys(fs *pflag.FlagSet, declare func(*pflag.FlagSet)) *Keys {
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	declare(own)
	decimalflag.Apply(own)
	fs.AddFlagSet(own)
	return &Keys{fs: own, source: map[string]string{}, warnings: new([]error)}
}

// Secret marks a setting whose value is never printed and is not accepted on the command line. It
// adds that to the setting's help text.
func Secret(fs *pflag.FlagSet, name string) {
	if err := fs.SetAnnotation(name, secretAnnotation, []string{"true"}); err != nil {
		panic(err)
	}
	fs.Lookup(name).Usage += "; refused as a flag: set " + EnvName(name) + ", or use the configuration file"
}

func isSecret(f *pflag.Flag) bool { return len(f.Annotations[secretAnnotation]) > 0 }

func fileKey(flag string) string { return strings.ReplaceAll(flag, "-", "_") }

func flagOf(key string) string { return strings.ReplaceAll(key, "_", "-") }

// EnvName is the environment variable of a key.
func EnvName(flag string) string {
	return "SEQ_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

func (k *Keys) given(flag string) bool { return k.source[flag] != "" }

// Load fills in the settings that were not given as flags, from the environment or else from the
// configuration file. The file name may be empty.
func (k *Keys) Load(file string, lookupEnv func(string) (string, bool)) error {
	var problems []error
	k.fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			k.source[f.Name] = "--" + f.Name
			if isSecret(f) {
				problems = append(problems, k.Problem(f.Name, "command lines are visible to all local users: set %s, or use the configuration file", EnvName(f.Name)))
			}
			return
		}
		name := EnvName(f.Name)
		v, ok := lookupEnv(name)
		if !ok {
			return
		}
		k.source[f.Name] = name
		if err := set(f, []string{v}); err != nil {
			problems = append(problems, k.Problem(f.Name, "%v", reason(f, v, err)))
		}
	})
	// Other unknown variables are ignored, but this one would silently change the steps.
	if _, set := lookupEnv(EnvName("spaces")); set && k.lacksSpaces() {
		problems = append(problems, fmt.Errorf("%s is not a setting of an AllocSvr: did you mean %s?", EnvName("spaces"), EnvName("space-settings")))
	}
	if k.file = file; file != "" {
		problems = append(problems, k.loadFile(file)...)
	}
	return errors.Join(problems...)
}

func (k *Keys) loadFile(file string) []error {
	b, err := files.ReadSettings(file)
	if err != nil {
		return []error{fmt.Errorf("configuration file: %w", err)}
	}
	var doc yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(b))
	if err := dec.Decode(&doc); err != nil {
		if errors.Is(err, io.EOF) {
			return nil
		}
		return []error{fmt.Errorf("%s: %w%s", file, err, pasteHint(b))}
	}
	var more yaml.Node
	if err := dec.Decode(&more); !errors.Is(err, io.EOF) {
		return []error{fmt.Errorf("%s: more than one YAML document", file)}
	}
	if len(doc.Content) == 0 {
		return nil
	}
	root := doc.Content[0]
	if root.Kind == yaml.ScalarNode && root.Tag == "!!null" {
		return nil
	}
	if root.Kind != yaml.MappingNode {
		return []error{fmt.Errorf("%s:%d: want lines of KEY: VALUE", file, root.Line)}
	}
	var problems []error
	lines := map[string]int{}
	for i := 0; i+1 < len(root.Content); i += 2 {
		key, value := root.Content[i], root.Content[i+1]
		at := fmt.Sprintf("%s:%d", file, key.Line)
		f := k.fs.Lookup(flagOf(key.Value))
		if f == nil || fileKey(f.Name) != key.Value {
			problems = append(problems, fmt.Errorf("%s: unknown key %q%s", at, key.Value, k.suggest(key.Value)))
			continue
		}
		if before := lines[f.Name]; before != 0 {
			problems = append(problems, fmt.Errorf("%s: %s is set a second time, first at line %d", at, key.Value, before))
			continue
		}
		lines[f.Name] = key.Line
		values, err := scalars(value)
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %s: %w", at, key.Value, err))
			continue
		}
		if _, ok := k.source[f.Name]; ok {
			continue // a flag or environment variable takes precedence over the file
		}
		k.source[f.Name] = at
		if err := set(f, values); err != nil {
			problems = append(problems, k.Problem(f.Name, "%v", reason(f, strings.Join(values, ","), err)))
		}
	}
	return problems
}

// pasteHint returns a hint to append to a YAML error if the file contains leftovers from copying a
// web page, such as a Markdown fence.
func pasteHint(text []byte) string {
	for i, line := range strings.Split(string(text), "\n") {
		switch line, _, _ = strings.Cut(line, "#"); {
		case strings.HasPrefix(line, "```"):
			return fmt.Sprintf(": remove the Markdown fence in line %d", i+1)
		case strings.Contains(line, "\u00a0"):
			return fmt.Sprintf(": replace the non-breaking space in line %d with a normal one", i+1)
		}
	}
	return ""
}

func scalars(n *yaml.Node) ([]string, error) {
	switch n.Kind {
	case yaml.ScalarNode:
		if n.Tag == "!!null" {
			return nil, errors.New("no value")
		}
		return []string{n.Value}, nil
	case yaml.SequenceNode:
		values := []string{}
		for _, e := range n.Content {
			if e.Kind != yaml.ScalarNode {
				return nil, fmt.Errorf("line %d: want a list of plain values", e.Line)
			}
			values = append(values, e.Value)
		}
		return values, nil
	}
	return nil, errors.New("want a value or a list of values")
}

func set(f *pflag.Flag, values []string) error {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		if len(values) == 1 {
			values = splitList(values[0])
		}
		return list.Replace(values)
	}
	if len(values) != 1 {
		return fmt.Errorf("want one value, got %d", len(values))
	}
	return f.Value.Set(values[0])
}

func splitList(s string) []string {
	values := []string{}
	for v := range strings.SplitSeq(s, ",") {
		if v = strings.TrimSpace(v); v != "" {
			values = append(values, v)
		}
	}
	return values
}

func reason(f *pflag.Flag, value string, err error) error {
	if isSecret(f) {
		return errors.New("the value is invalid")
	}
	switch f.Value.Type() {
	case "duration":
		return fmt.Errorf("%q is not a duration: want one like 300ms or 2s", value)
	case "bool":
		return fmt.Errorf("%q is neither true nor false", value)
	case "int", "uint32", "uint64", "int64":
		return fmt.Errorf("%q is not a whole number in range", value)
	}
	return err
}

// Problem returns an error about a setting. The message says where the setting was given.
func (k *Keys) Problem(flag, format string, a ...any) error {
	flag = cmp.Or(k.names[flag], flag)
	return fmt.Errorf("%s: %s: %s", cmp.Or(k.source[flag], "not set"), fileKey(flag), fmt.Sprintf(format, a...))
}

// wrap is like Problem for the result of a check. It returns nil if that has passed.
func (k *Keys) wrap(flag string, err error) error {
	if err == nil {
		return nil
	}
	return k.Problem(flag, "%v", err)
}

func (k *Keys) warn(flag, format string, a ...any) {
	*k.warnings = append(*k.warnings, k.Problem(flag, format, a...))
}

// Warnings returns the warnings from validation, and one for each variable in environ that looks
// like a misspelled key. Other SEQ_ variables are ignored, because they may be meant for seqctl or
// be set by Kubernetes.
func (k *Keys) Warnings(environ []string) []error {
	warnings := slices.Clone(*k.warnings)
	for _, entry := range environ {
		variable, _, _ := strings.Cut(entry, "=")
		key, ok := strings.CutPrefix(strings.ToLower(variable), "seq_")
		if !ok || k.fs.Lookup(flagOf(key)) != nil {
			continue
		}
		k.fs.VisitAll(func(f *pflag.Flag) {
			if levenshtein.ComputeDistance(fileKey(f.Name), key) <= min(2, len(f.Name)/4) {
				warnings = append(warnings, fmt.Errorf("%s is not a setting and is ignored: did you mean %s?", variable, EnvName(f.Name)))
			}
		})
	}
	return warnings
}

// renamed returns a copy of k that uses the given flag names in error messages.
func (k *Keys) renamed(names map[string]string) *Keys {
	view := *k
	view.names = names
	return &view
}

// absolutePaths makes path settings absolute. A path from the configuration file is relative to
// that file's directory; any other path is relative to the working directory.
func (k *Keys) absolutePaths(flags ...string) error {
	for _, flag := range flags {
		value := k.fs.Lookup(flag).Value
		path := value.String()
		if path == "" {
			continue
		}
		if !filepath.IsAbs(path) && strings.HasPrefix(k.source[flag], k.file+":") {
			path = filepath.Join(filepath.Dir(k.file), path)
		}
		path, err := filepath.Abs(path)
		if err = errors.Join(err, value.Set(path)); err != nil {
			return k.Problem(flag, "%v", err)
		}
	}
	return nil
}

// lacksSpaces reports whether these are the settings of a separate AllocSvr, which can tune spaces but not declare them.
func (k *Keys) lacksSpaces() bool {
	return k.fs.Lookup("spaces") == nil && k.fs.Lookup("space-settings") != nil
}

// suggest returns a "did you mean" hint for an unknown key, or "" if no key is similar.
func (k *Keys) suggest(key string) string {
	if key == "spaces" && k.lacksSpaces() {
		return `: did you mean "space_settings"?`
	}
	if key == "found_closed" {
		return ": delete it, because a Set without data starts closed by itself"
	}
	if key == "rpc_listen" && k.fs.Lookup("join") != nil {
		return ": a file of separate tiers needs the binary storesvr or allocsvr"
	}
	best, bestDistance := "", 3
	k.fs.VisitAll(func(f *pflag.Flag) {
		if d := levenshtein.ComputeDistance(fileKey(f.Name), key); d < bestDistance {
			best, bestDistance = fileKey(f.Name), d
		}
	})
	if best == "" {
		return ""
	}
	return fmt.Sprintf(": did you mean %q?", best)
}

// Effective returns the effective configuration in file format, with secrets masked and the source
// of each value in a comment.
func (k *Keys) Effective() string {
	var b strings.Builder
	k.fs.VisitAll(func(f *pflag.Flag) { // It visits the flags in the order of their names.
		fmt.Fprintf(&b, "%s: %s # %s\n", fileKey(f.Name), effectiveValue(f), cmp.Or(k.source[f.Name], "default"))
	})
	return b.String()
}

func effectiveValue(f *pflag.Flag) string {
	if isSecret(f) {
		if f.Value.String() == "" {
			return `""`
		}
		return `"***"`
	}
	if list, ok := f.Value.(pflag.SliceValue); ok {
		n := yaml.Node{}
		_ = n.Encode(list.GetSlice())
		n.Style = yaml.FlowStyle
		return marshal(&n)
	}
	if f.Value.Type() == "string" {
		return marshal(f.Value.String())
	}
	return f.Value.String()
}

func marshal(v any) string {
	b, err := yaml.Marshal(v)
	if err != nil {
		return fmt.Sprintf("%q", fmt.Sprint(v))
	}
	return strings.TrimSuffix(string(b), "\n")
}
