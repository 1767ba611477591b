package terms

import (
	"slices"
	"strings"
	"testing"
)

func TestSettingRoundTrips(t *testing.T) {
	spaces, err := ParseSpaces([]string{"uid:uid:exact", "conv:name", " chat:name:exact", "exact:uid:9:exact"})
	want := []string{"uid:uid:4294967295:exact", "conv:name", "chat:name:exact", "exact:uid:9:exact"}
	if err != nil || !slices.Equal(SpaceTexts(spaces), want) || spaces[3].ID != 4 {
		t.Errorf("%v, %v", spaces, err)
	}
}

func TestConvIsExactByDefault(t *testing.T) {
	if got, want := SpaceTexts(DefaultSpaceTexts()), []string{"uid:uid:4294967295", "conv:name:exact"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestBadDeclarationsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"chat:exact":                "NAME:name",
		"chat:name:Exact":           `only "exact"`,
		"chat:name:exact:exact":     `only "exact"`,
		"n:uid:exact:9":             `only "exact"`,
		":name:exact":               "the name",
		"a b:name":                  "the name",
		"chat:name,chat:name:exact": "each name once",
	} {
		if _, err := ParseSpaces(strings.Split(text, ",")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}

func TestOnlyExactDeclarationsCanBeUnmet(t *testing.T) {
	exact, ordinary := DevelopmentSpaceTexts(), DevelopmentSpaceTexts()
	ordinary[2].Exact = false
	for _, c := range []struct {
		declared, cluster []Space
		want              string
	}{
		{exact, exact, ""},
		{ordinary, exact, ""},
		{ordinary, DefaultSpaces(), ""},
		{DefaultSpaceTexts(), DefaultSpaces(), ""},
		{DefaultSpaceTexts(), DefaultSpaces()[:1], ""},
		{exact, ordinary, "chat is declared exact, but is ordinary: run seqctl space set chat --exact, or change the spaces setting"},
		{exact, DefaultSpaces(), "chat is declared exact, but does not exist: run seqctl space add chat:name --exact"},
	} {
		if got := UnmetSpaces(c.declared, c.cluster); got != c.want {
			t.Errorf("%q, want %q", got, c.want)
		}
	}
}
