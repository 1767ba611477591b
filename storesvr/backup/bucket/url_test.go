package bucket

import (
	"strings"
	"testing"
)

func TestParseReadsWhatStringWrites(t *testing.T) {
	for text, want := range map[string]string{
		"s3://backups":           "s3://backups",
		"s3://backups/chat//a/":  "s3://backups/chat/a",
		"s3://backups/a%3Fb%20c": "s3://backups/a%3Fb%20c",
		"s3://backups/chat?region=eu-west-1&endpoint=http://127.0.0.1:9000/": "s3://backups/chat?endpoint=http://127.0.0.1:9000&region=eu-west-1",
	} {
		if u, err := Parse(text); err != nil || u.String() != want {
			t.Errorf("%s: %s, %v", text, u, err)
		}
	}
}

func TestParseNamesTheMistakeAndNoSecret(t *testing.T) {
	for text, want := range map[string]string{
		"https://backups/chat":                       "s3://BUCKET/FOLDER",
		"s3://key:hunter2@backups/chat":              "AWS_ACCESS_KEY_ID",
		"s3://127.0.0.1/backups":                     "?endpoint=",
		"s3://backups?secret=hunter2":                `unknown parameter "secret"`,
		"s3://backups?endpoint=storage:9000":         "https://HOST:PORT",
		"s3://backups?endpoint=http://a:hunter2@s:1": "https://HOST:PORT",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", text, err)
		}
	}
}
