package redis

import "testing"

func TestALifetimeIsAnErrorButItsSeedIsStored(t *testing.T) {
	const stored = " -> FAILED the command has run without its lifetime, because " + noLifetimes
	expectReplies(t, Config{},
		"SET a 50 NX EX 1"+stored, "SET a 90 NX PX 1"+stored, "INCR a -> 51", "SETEX b 1 70"+stored, "INCR b -> 71",
		"EXPIRE a 1 -> FAILED "+noLifetimes, "GETEX a EX 1 -> FAILED "+noLifetimes,
		"MULTI -> OK", "SET c 30 -> QUEUED", "PEXPIRE c 1 -> QUEUED", "EXEC -> [OK FAILED", "INCR c -> 31",
		"SET c 40 KEEPTTL -> OK", "GETEX c PERSIST -> 40", "PERSIST c -> 0")
}

func TestASettingIgnoresLifetimes(t *testing.T) {
	expectReplies(t, Config{IgnoreLifetimes: true}, "SET a 50 NX EX 1 -> OK", "EXPIRE a 1 -> 0", "GETEX a EX 1 -> 50", "TTL a -> -1")
}
