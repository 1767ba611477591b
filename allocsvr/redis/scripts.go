package redis

import (
	"strings"

	"github.com/seqsvr/seqsvr/internal/dispatch"
)

// script is a recognized Lua script that increments KEYS[1] by ARGV[1]. The server emulates it
// without running Lua.
type script struct {
	// ifExists makes the script reply null for a missing key. The check and the increment are
	// effectively atomic, because counters are never deleted.
	ifExists bool
}

// scripts holds the two scripts that django-redis sends for incr, with white space collapsed.
var scripts = map[string]script{
	"return redis.call('INCRBY', KEYS[1], ARGV[1])": {},
	"local exists = redis.call('EXISTS', KEYS[1]) if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end": {ifExists: true},
}

func findScript(a [][]byte) (script, bool) {
	s, known := scripts[strings.Join(strings.Fields(string(a[0])), " ")]
	return s, known && len(a) == 4 && string(a[1]) == "1"
}

func unknownScript(a [][]byte) string {
	if _, known := findScript(a); known {
		return ""
	}
	return noScripts
}

// eval handles the command "EVAL script 1 key increment".
func eval(c *client, a [][]byte) commandStatus {
	s, _ := findScript(a)
	n, refusal := increment(a[3])
	if refusal != "" {
		return c.refuse(scriptFailed + strings.TrimPrefix(refusal, "ERR "))
	}
	op, err := c.beginIncrement(scope{}, a[2], n)
	if err != nil {
		return c.failRequest(err)
	}
	c.t.waits = func(c *client) {
		if err := s.run(c, op); err != nil {
			c.t.w.error(scriptFailed + err.Error())
		}
		c.t.req.Record(nil)
	}
	return waiting
}

// scriptFailed is a prefix for script errors that makes redis-py raise a connection error. After
// any ordinary error, django-redis falls back to GET and SET, which can produce duplicate numbers.
const scriptFailed = "LOADING "

func (s script) run(c *client, increment *dispatch.Operation) error {
	r := c.t.req
	if s.ifExists {
		if err := r.Step(dispatch.Current); err != nil {
			return err
		}
		if !r.Items[0].Exists() {
			c.null()
			return nil
		}
	}
	err := r.Step(increment)
	if err == nil {
		c.t.w.int(int64(r.Items[0].Value))
	}
	return err
}
