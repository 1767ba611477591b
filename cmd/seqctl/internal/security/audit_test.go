package security

import "testing"

func TestRangeThatTheLogHasCutShortIsLeftOut(t *testing.T) {
	const half = "chat:0-9223372036854775808"
	for detail, want := range map[string]string{half: "50% of chat", half + " conv:0-922…": "50% of chat, and more"} {
		if got := movedRanges(detail); got != want {
			t.Errorf("%s: %q, want %q", detail, got, want)
		}
	}
}
