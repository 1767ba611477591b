package main

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestCheckModeReportsOutdatedDocPageWithoutRewritingIt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "page.md")
	if update(path, "old", true) == nil {
		t.Error("a missing page passed the check")
	}
	if err := update(path, "old", false); err != nil {
		t.Fatal(err)
	}
	if update(path, "new", true) == nil {
		t.Error("a stale page passed the check")
	}
	if err := update(path, "old", true); err != nil {
		t.Error(err)
	}
}

func TestSubcommandsAreParsedFromHelpText(t *testing.T) {
	rest, got := cutSubcommands("Usage:\n  x [command]\n\nAvailable Commands:\n  add-store  Add\n  help  Help\n  list  List\n\nFlags:\n  -h\n")
	if want := "\nUsage:\n  x [command]\n\nAvailable Commands:\n  add-store, help, list\n\nFlags:\n  -h\n"; rest != want {
		t.Errorf("got %q, want %q", rest, want)
	}
	if want := []string{"add-store", "list"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOnlyRepeatedFlagsAndExamplesAreLeftOut(t *testing.T) {
	const same = "      --db int   the number of the Redis database\n"
	const other = "      --db int   the number of another database here\n"
	index := flagIndex{}
	for _, help := range []string{same, other} {
		if rest, references := index.cutRepeated("x a", help); rest != help || references != "" {
			t.Errorf("a new flag became %q and %q", rest, references)
		}
	}
	if rest, references := index.cutRepeated("x b", same); rest != "" || references != "\nAs for [x a](#x-a): `--db`.\n" {
		t.Errorf("a repeated flag became %q and %q", rest, references)
	}
	got := cutExamples("x a", "Examples:\n  x a\n  x a 1\n  x a 1 -o json\n  x a sub\n", []string{"sub"})
	if want := "Examples:\n  x a 1\n\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestBooleanFlagsAreShownWithoutTheirValues(t *testing.T) {
	const usage = "Usage:\n  x [--exact=true|false]\n\nFlags:\n"
	got := cutBoolValues(usage + "      --db int             a database\n  -y, --yes[=true|false]   do not ask\n")
	if want := usage + "      --db int   a database\n  -y, --yes      do not ask\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestUsualSettingsAreListedFirstAndOnlyOnce(t *testing.T) {
	usual, others, _ := strings.Cut(combinedSettings(), "### Other settings")
	for _, name := range usualSettings {
		row := "\n| `" + strings.ReplaceAll(name, "-", "_") + "` |"
		if !strings.Contains(usual, row) || strings.Contains(others, row) {
			t.Errorf("%s is not only among the usual settings", name)
		}
	}
}
