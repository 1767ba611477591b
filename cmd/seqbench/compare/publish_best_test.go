package main

import (
	"path/filepath"
	"regexp"
	"testing"

	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
)

func TestTheBestFiguresAreBold(t *testing.T) {
	const head = "| Load | 1 | 2 | 3 |\n|---|---:|---:|---:|\n"
	const table = head + "| a | 1,200 | 9.5 (20) | fell behind |\n| b | 900 | 9.5 (10) | 7 s |\n"
	if got, want := bestOfColumns("+-.", table), head+"| a | **1,200** | **9.5** (20) | fell behind |\n| b | 900 | **9.5** (10) | 7 s |\n"; got != want {
		t.Errorf("by columns: got\n%s", got)
	}
	if got, want := bestOfRows("-", table), head+"| a | 1,200 | **9.5** (20) | fell behind |\n| b | 900 | 9.5 (10) | **7** s |\n"; got != want {
		t.Errorf("by rows: got\n%s", got)
	}
}

func TestSizingAssumesEnoughCPUForThePublishedResult(t *testing.T) {
	const root = "../../.."
	var fleet results
	testenv.Must(t, readJSON(filepath.Join(root, resultsPath, "fleet.json"), &fleet))
	assumed := regexp.MustCompile(`(\d+) µs of CPU time per number`).FindStringSubmatch(contents(t, root+"/docs/operate/sizing.md"))
	if assumed == nil {
		t.Fatal("docs/operate/sizing.md assumes no CPU time")
	}
	limit, _ := parseFigure(assumed[1])
	if used := fleet.system("seqsvr-exact").Medians["users-ids"].CPU; used == 0 || used > limit {
		t.Errorf("an exact space used %.0f µs per number, but docs/operate/sizing.md assumes %q", used, assumed)
	}
}
