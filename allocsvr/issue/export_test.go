package issue

import "testing"

// StateNames has the name of each state, as cold.go writes it.
var StateNames = [finished + 1]string{
	runnable: "runnable", reserving: "reserving", committing: "committing", replaying: "replaying",
	blocked: "blocked", duplicate: "duplicate", awaitingOwner: "awaitingOwner",
	awaitingMemory: "awaitingMemory", paused: "paused", finished: "finished",
}

// Trace reports a request's states after each poll, by index in the request, until the test ends. It
// must be called before any Issuer runs.
func Trace(t *testing.T, polled func(c *Cold, states map[int]string)) {
	trace = func(c *Cold) {
		states := map[int]string{}
		for _, at := range c.answered {
			states[at] = StateNames[finished]
		}
		for _, it := range c.todo {
			states[it.at] = StateNames[it.state]
			if c.asks[it.at].holdsIDLock() {
				states[it.at] += " (holds its ID's lock)"
			}
		}
		polled(c, states)
	}
	t.Cleanup(func() { trace = nil })
}
