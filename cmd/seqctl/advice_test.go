package main

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/seqsvr/seqsvr/cmd/seqctl/internal/app"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestStatusAdvisesOnlyCommandsThatExist(t *testing.T) {
	sources, err := filepath.Glob("../../internal/health/*.go")
	testenv.Must(t, err)
	root, advised := rootCommand(app.New(io.Discard, io.Discard)), 0
	for _, path := range sources {
		text, err := os.ReadFile(path)
		testenv.Must(t, err)
		for _, m := range regexp.MustCompile(`"seqctl ([a-z][a-z-]*)`).FindAllSubmatch(text, -1) {
			advised++
			if found, _, _ := root.Find([]string{string(m[1])}); found == root {
				t.Errorf("%s advises seqctl %s, which does not exist", path, m[1])
			}
		}
	}
	if advised == 0 {
		t.Error("no advice was found")
	}
}
