// Command check-skips reads the output of go test -json. It fails if a test was skipped for a reason
// that the given file does not list, or if no test ran.
//
//	go test -json ./... | go run ./scripts/check-skips .ci/expected-skips
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: check-skips EXPECTED <EVENTS")
		os.Exit(2)
	}
	list, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = check(string(list), os.Stdin)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

// logLine matches the first line of a message from t.Log or t.Skip.
var logLine = regexp.MustCompile(`^\s+\S+\.go:\d+: ?(.*)`)

func check(list string, events io.Reader) error {
	expected, err := parsePatterns(list)
	if err != nil {
		return err
	}
	var unexpected []string
	anyRan := false
	lastMessage := map[string]string{}
	for decoder := json.NewDecoder(events); decoder.More(); {
		var event struct{ Action, Package, Test, Output string }
		if err := decoder.Decode(&event); err != nil {
			return fmt.Errorf("read the output of go test -json: %w", err)
		}
		if event.Test == "" {
			continue
		}
		test := event.Package + " " + event.Test
		switch event.Action {
		case "output":
			if match := logLine.FindStringSubmatch(event.Output); match != nil {
				lastMessage[test] = match[1]
			}
		case "pass", "fail":
			anyRan = true
		case "skip":
			skip := test + ": " + lastMessage[test]
			if !slices.ContainsFunc(expected, func(pattern *regexp.Regexp) bool { return pattern.MatchString(skip) }) {
				unexpected = append(unexpected, skip)
			}
		}
	}
	if len(unexpected) > 0 {
		return fmt.Errorf("these tests were skipped unexpectedly:\n%s", strings.Join(unexpected, "\n"))
	}
	if !anyRan {
		return errors.New("no test ran")
	}
	return nil
}

func parsePatterns(list string) ([]*regexp.Regexp, error) {
	var patterns []*regexp.Regexp
	for i, line := range strings.Split(list, "\n") {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		pattern, err := regexp.Compile(line)
		if err != nil {
			return nil, fmt.Errorf("line %d of the expected skips: %w", i+1, err)
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}
