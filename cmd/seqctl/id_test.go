package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/seqsvr/seqsvr/client/clienttest"
	"github.com/seqsvr/seqsvr/internal/testkit/testenv"
	"github.com/seqsvr/seqsvr/node/idkinds"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

func TestIDNewGeneratesDistinctIDsOfEachKind(t *testing.T) {
	testenv.Slow(t)
	server := clienttest.Listen(t, 1).Addrs()[0]
	for _, kind := range idkinds.Names() {
		code, out, errs := ctl(server, "id", "new", kind, "-n", "300", "--output", "json")
		if code != 0 || errs != "" {
			t.Errorf("%s: exit %d, %s", kind, code, errs)
		}
		seen := map[string]bool{}
		for line := range strings.Lines(out) {
			var j seqpb.Id
			if err := json.Unmarshal([]byte(line), &j); err != nil || j.Kind != kind || j.Id == "" {
				t.Fatalf("%s %v", line, err)
			}
			if !seen[j.Id] {
				seen[j.Id] = true
			}
			if _, again, _ := ctl(server, "id", "parse", kind, j.Id, "--output", "json"); len(seen) == 1 && again != line {
				t.Errorf("%s parses as %s", line, again)
			}
		}
		if len(seen) != 300 {
			t.Errorf("%d distinct ids of kind %s, want 300", len(seen), kind)
		}
	}
}

func TestIDParsePrintsFields(t *testing.T) {
	golden(t, "127.0.0.1:1", []struct{ args, want string }{
		{"id parse snowflake 1541815603606036480 --output json", `{"kind":"snowflake","id":"1541815603606036480","time":"2022-06-28T16:07:40.105Z","worker":378,"sequence":0}` + "\n"},
		{"id parse timeslot 639250632032001400 --output json", `{"kind":"timeslot","id":"639250632032001400","time":"2026-09-15T02:00:03Z","node":2,"sequence":7}` + "\n"},
		{"id parse session BD8U-FCOJ-LDC5-L789 --output json", `{"kind":"session","id":"BD8U-FCOJ-LDC5-L789","time":"2019-09-19T03:44:12.366Z","worker":10,"sequence":214,"conversation_type":1,"conversation":1744137}` + "\n"},
		{"id parse segment 7 --output json", `{"kind":"segment","id":"7"}` + "\n"},
		{"id parse uuid7 017f22e2-79b0-7cc3-98c4-dc0c0c07398f --output json", `{"kind":"uuid7","id":"017f22e2-79b0-7cc3-98c4-dc0c0c07398f","time":"2022-02-22T19:22:22Z"}` + "\n"},
		{"id parse uuid4 " + messageID, "ID\n" + messageID + "\n"},
	})
}

func TestInvalidIDsAndKindsAreUsageErrors(t *testing.T) {
	server := clienttest.Listen(t, 1).Addrs()[0]
	for _, c := range []struct{ args, says string }{
		{"id new", "want one kind"},
		{"id new ulid", "snowflake, segment, timeslot, session, uuid4, uuid7"},
		{"id new snowflake -n 0", "whole number from 1"},
		{"id new uuid4 -n 100001", "--output json"},
		{"id new snowflake --space uid", "space uid"},
		{"id new snowflake --name " + strings.Repeat("x", 65), "1 to 64 bytes"},
		{"id new timeslot --time yesterday", "2026-09-15T10:00:00+08:00"},
		{"id new timeslot --time 2001-01-01T00:00:00Z", "time out of range"},
		{"id parse session", "a kind and an id"},
		{"id parse session XXXX", "BD8U-FCOJ-LDC5-L789"},
		{"id parse snowflake -- -1", "below 2^63"},
		{"id parse snowflake 9223372036854775808", "below 2^63"},
		{"id parse segment 0", "begin with 1"},
		{"id parse timeslot 621355968000000001", "multiple of 200"},
		{"id parse uuid7 " + messageID, "version 7"},
		{"id parse uuid4 {" + messageID + "}", "version 4"},
	} {
		if code, out, errs := ctl(server, strings.Fields(c.args)...); code != 2 || out != "" || !strings.Contains(errs, c.says) {
			t.Errorf("%s: exit %d, %q, %q", c.args, code, out, errs)
		}
	}
}
