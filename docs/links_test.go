package docs_test

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

var (
	repository = os.DirFS("..")

	fenced      = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	codeSpan    = regexp.MustCompile("`[^`\n]*`")
	link        = regexp.MustCompile(`(?m)(?:\]\(|\b(?:src|srcset|href)="|^\[[^\]\n]+\]: )([^)"\s]+)`)
	heading     = regexp.MustCompile(`(?m)^#+ (.*)$`)
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
	pagePath    = regexp.MustCompile(`\bdocs/[\w/.-]+\.md(#[\w-]+)?`)
)

func read(t *testing.T, name string) string {
	t.Helper()
	b, err := fs.ReadFile(repository, name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func files(t *testing.T, extensions ...string) (names []string) {
	t.Helper()
	err := fs.WalkDir(repository, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && (d.Name() == ".git" || d.Name() == "node_modules" || name == "dist"):
			return fs.SkipDir
		case d.Type().IsRegular() && slices.Contains(extensions, path.Ext(name)):
			names = append(names, name)
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		t.Fatalf("found %d files: %v", len(names), err)
	}
	return names
}

// links returns a page's local link targets, relative to the repository root.
func links(page, text string) (targets []string) {
	prose := codeSpan.ReplaceAllString(fenced.ReplaceAllString(text, ""), "")
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		if strings.HasPrefix(m[1], "#") {
			targets = append(targets, page+m[1])
		} else if !strings.Contains(m[1], ":") {
			targets = append(targets, path.Join(path.Dir(page), m[1]))
		}
	}
	return targets
}

// resolve checks that a link's file exists and has a heading whose GitHub-style anchor matches the
// link.
func resolve(root fs.FS, target string) error {
	name, anchor, _ := strings.Cut(target, "#")
	if anchor == "" {
		_, err := fs.Stat(root, name)
		return err
	}
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return err
	}
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(string(text), ""), -1) {
		if strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-") == anchor {
			return nil
		}
	}
	return fmt.Errorf("%s has no heading #%s", name, anchor)
}

func TestLinksResolve(t *testing.T) {
	for _, page := range files(t, ".md") {
		for _, target := range links(page, read(t, page)) {
			if err := resolve(repository, target); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
}

func TestDocumentationPagesReferencedInCodeExist(t *testing.T) {
	for _, name := range files(t, ".go", ".proto", ".yml", ".yaml", ".json", ".html") {
		for _, target := range pagePath.FindAllString(read(t, name), -1) {
			if err := resolve(repository, target); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func TestBothREADMEsLeadToAnIndexOfEveryPage(t *testing.T) {
	const index = "docs/README.md"
	for _, readme := range []string{"README.md", "docs/README.zh-CN.md"} {
		if !slices.Contains(links(readme, read(t, readme)), index) {
			t.Errorf("%s does not link to %s", readme, index)
		}
	}
	targets := links(index, read(t, index))
	for _, page := range files(t, ".md") {
		if strings.HasPrefix(page, "docs/") && page != index && !slices.Contains(targets, page) {
			t.Errorf("%s does not link to %s", index, page)
		}
	}
}

func TestBrokenLinksAreFound(t *testing.T) {
	text := "# A store's disk\n```\n# comment\n[x](code.md)\n```\n" +
		"[ok](#a-stores-disk) [`ok`](../d/a.md) [x](#comment) [x](b.md) <img src=\"c.png\">\n"
	root := fstest.MapFS{"d/a.md": {Data: []byte(text)}}
	broken := slices.DeleteFunc(links("d/a.md", text), func(target string) bool { return resolve(root, target) == nil })
	if want := []string{"d/a.md#comment", "d/b.md", "d/c.png"}; !slices.Equal(broken, want) {
		t.Errorf("got %q, want %q", broken, want)
	}
}

// A message names a section by its title and its page, in one string, so that this test finds it.
func TestSectionsThatMessagesNameExist(t *testing.T) {
	named := regexp.MustCompile(`"([A-Z][^"\\\n]+)\\?" in (docs/[\w/-]+\.md)`)
	vague := regexp.MustCompile(`(?m)^[^/\n]*(?:[Ff]ollow \\?"[A-Z][^"\n]*(?:" ?\+$|" in the )|in the \w+ guide).*`)
	found := 0
	for _, name := range files(t, ".go", ".js", ".yml", ".yaml", ".txt") {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text := read(t, name)
		for _, m := range named.FindAllStringSubmatch(text, -1) {
			if found++; !strings.Contains(read(t, m[2]), "# "+m[1]+"\n") {
				t.Errorf("%s: %s has no section %q", name, m[2], m[1])
			}
		}
		for _, line := range vague.FindAllString(text, -1) {
			t.Errorf("%s names a section without its page: %s", name, line)
		}
	}
	if found == 0 {
		t.Error("no message names a section")
	}
}
