package main

import (
	"fmt"
	"strings"
	"testing"
)

func skipped(test string, messages ...string) string {
	const event = `{"Action":%q,"Package":"m/p","Test":%q,"Output":%q}` + "\n"
	var events strings.Builder
	for _, message := range messages {
		fmt.Fprintf(&events, event, "output", test, "    p_test.go:7: "+message+"\n")
	}
	fmt.Fprintf(&events, event, "output", test, "--- SKIP: "+test+" (0.00s)\n")
	fmt.Fprintf(&events, event, "skip", test, "")
	return events.String()
}

func TestOnlyListedSkipsAreAccepted(t *testing.T) {
	const list = "# a comment\n\n: long$\r\n"
	const passed = `{"Action":"pass","Package":"m/p","Test":"TestOK"}`
	for name, c := range map[string]struct{ list, events, want string }{
		"listed reason":         {list, passed + skipped("TestA", "long"), ""},
		"package without tests": {list, passed + `{"Action":"skip","Package":"m/q"}`, ""},
		"other reason":          {list, passed + skipped("TestA/sub", "no helm"), "m/p TestA/sub: no helm"},
		"no reason":             {list, passed + skipped("TestA", "long") + skipped("TestB"), "m/p TestB"},
		"listed earlier line":   {list, passed + skipped("TestA", "long", "no helm"), "no helm"},
		"only skips":            {list, skipped("TestA", "long"), "no test ran"},
		"no matching test":      {list, `{"Action":"pass","Package":"m/p"}`, "no test ran"},
		"truncated output":      {list, passed + `{"Action":`, "unexpected EOF"},
		"invalid pattern":       {"\n(", passed, "line 2"},
	} {
		t.Run(name, func(t *testing.T) {
			err := check(c.list, strings.NewReader(c.events))
			if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}
