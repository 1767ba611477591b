package redis

import (
	"crypto/sha1"
	"encoding/hex"
	"strings"

	"github.com/seqsvr/seqsvr/allocsvr/dispatch"
	"github.com/seqsvr/seqsvr/internal/rediskey"
	"github.com/seqsvr/seqsvr/internal/status"
	"github.com/seqsvr/seqsvr/internal/terms"
	"github.com/seqsvr/seqsvr/proto/gen/seqpb"
)

// script is a framework's Lua script on one key. The server recognizes its text, and emulates it
// without running Lua.
type script struct {
	// text has its white space collapsed.
	text string
	// args is the length of ARGV.
	args int
	run  func(c *client, key []byte, argv [][]byte) commandStatus
}

var scripts = []script{
	{"return redis.call('INCRBY', KEYS[1], ARGV[1])", 1, djangoIncr{}.start},
	{
		"local exists = redis.call('EXISTS', KEYS[1]) if (exists == 1) then return redis.call('INCRBY', KEYS[1], ARGV[1]) else return false end",
		1, djangoIncr{ifExists: true}.start,
	},
	{"return redis.call('exists',KEYS[1])<1 and redis.call('setex',KEYS[1],ARGV[2],ARGV[1])", 2, laravelAdd},
	{
		"local currValue = redis.call('get', KEYS[1]); if currValue == ARGV[1] or (tonumber(ARGV[1]) == 0 and currValue == false) " +
			"then redis.call('set', KEYS[1], ARGV[2]); return 1 else return 0 end",
		2, redissonCompareAndSet,
	},
}

// A scriptFinder returns the script that the first argument of EVAL or EVALSHA names, or nil.
type scriptFinder func(name []byte) *script

func scriptByText(text []byte) *script {
	collapsed := strings.Join(strings.Fields(string(text)), " ")
	for i := range scripts {
		if scripts[i].text == collapsed {
			return &scripts[i]
		}
	}
	return nil
}

func scriptByDigest(digest []byte) *script {
	for i := range scripts {
		sum := sha1.Sum([]byte(scripts[i].text))
		if strings.EqualFold(hex.EncodeToString(sum[:]), string(digest)) {
			return &scripts[i]
		}
	}
	return nil
}

// command returns the command whose arguments are "script numkeys key arg…".
func (find scriptFinder) command() *command {
	return &command{
		minArgs: 2, maxArgs: -1, kind: writes | scripted,
		run: func(c *client, a [][]byte) commandStatus { return find(a[0]).run(c, a[2], a[3:]) },
		refuses: func(a [][]byte) string {
			s := find(a[0])
			if s == nil || string(a[1]) != "1" || len(a) != 3+s.args {
				return noScripts
			}
			return ""
		},
	}
}

// laravelAdd is Cache::add with a lifetime. Its arguments are the value and the seconds.
func laravelAdd(c *client, key []byte, argv [][]byte) commandStatus {
	return setTo(c, [][]byte{key, argv[0], []byte("NX"), []byte("EX"), argv[1]})
}

// redissonCompareAndSet is RAtomicLong.compareAndSet, whose arguments are the expected and the new
// value. The script takes a missing key for 0, and that is the only case in which a counter can be
// compared and set atomically. If an existing counter has the expected value, the script fails:
// "false" would be wrong, and would make a retry loop spin.
func redissonCompareAndSet(c *client, key []byte, argv [][]byte) commandStatus {
	expected, expectedValid := rediskey.Decimal(argv[0])
	to, toValid := rediskey.Decimal(argv[1])
	if !expectedValid || !toValid || to > uint64(terms.MaxSeq) {
		return c.refuse(notCounter)
	}
	c.begin(dispatch.Advance)
	it, err := c.add(scope{}, key)
	if err != nil {
		return c.failRequest(err)
	}
	it.To, it.Issued, it.IfNone = terms.Seq(to), true, true
	return c.later(func(r *dispatch.Request) error {
		op := dispatch.Current
		if expected == 0 {
			op = dispatch.Advance
		}
		if err := r.Step(op); err != nil {
			return err
		}
		switch it := &r.Items[0]; {
		case expected == 0 && !it.Existed():
			c.t.w.int(1)
		case uint64(it.Value) == expected:
			return status.Refusef(seqpb.Code_CODE_INVALID_ARGUMENT,
				"compareAndSet can only seed a key that does not exist: advance this one with set or addAndGet")
		default:
			c.t.w.int(0)
		}
		return nil
	})
}

// djangoIncr is cache.incr of django-redis. Its argument is the increment.
type djangoIncr struct {
	// ifExists makes the script reply null for a missing key. The check and the increment are
	// effectively atomic, because counters are never deleted.
	ifExists bool
}

func (s djangoIncr) start(c *client, key []byte, argv [][]byte) commandStatus {
	n, refusal := increment(argv[0])
	if refusal != "" {
		return c.refuse(scriptFailed + strings.TrimPrefix(refusal, "ERR "))
	}
	op, err := c.beginIncrement(scope{}, key, n)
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

func (s djangoIncr) run(c *client, increment *dispatch.Operation) error {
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
