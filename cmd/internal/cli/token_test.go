package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTokenFilesOfWindowsEditors(t *testing.T) {
	for name, text := range map[string]string{
		"plain": "ab\n", "UTF-8 with a mark": "\xef\xbb\xbfab\r\n", "UTF-16": "\xff\xfea\x00b\x00\r\x00\n\x00", "big-endian UTF-16": "\xfe\xff\x00a\x00b",
	} {
		file := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if token, err := Token(file); token != "ab" || err != nil {
			t.Errorf("%s: got %q, %v", name, token, err)
		}
	}
}
