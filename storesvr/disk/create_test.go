package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestPermitIsDatedByItsLastLine(t *testing.T) {
	now, old := time.Now().UTC().Format(time.RFC3339), time.Now().Add(-2*permitLifetime).UTC().Format(time.RFC3339)
	for text, valid := range map[string]bool{
		permitText + now + "\n":               true,
		"Other words,\non two lines.\n" + now: true,
		permitText + old + "\n":               false,
		permitText:                            false,
		"":                                    false,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, permitFile), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if may, err := MayBootstrap(dir); may != valid || errors.Is(err, ErrPermitExpired) == valid {
			t.Errorf("%q: got %v, %v", text, may, err)
		}
	}
}
