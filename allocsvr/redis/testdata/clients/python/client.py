"""redis-py in its default settings, as a chat back end uses it. Usage: client.py HOST PORT"""
import sys

import redis

host, port = sys.argv[1], int(sys.argv[2])


def want(what, got, expected):
    if got != expected:
        sys.exit(f"{what}: {got!r}, want {expected!r}")


r = redis.Redis(host=host, port=port)
want("SETNX", r.setnx("py:room", 5000), True)
want("SETNX again", r.setnx("py:room", 9000), False)
want("INCR", r.incr("py:room"), 5001)
want("INCRBY", r.incrby("py:room", 9), 5010)
want("GET", r.get("py:room"), b"5010")
want("GET of none", r.get("py:none"), None)
want("MGET", r.mget("py:room", "py:none"), [b"5010", None])
want("EXISTS", r.exists("py:room", "py:none"), 1)
want("SET", r.set("py:room", 6000), True)
want("SET with NX", r.set("py:room", 7000, nx=True), None)
try:
    sys.exit(f"SET took a lifetime: {r.set('py:room', 7000, nx=True, ex=10)!r}")
except redis.ResponseError as e:
    want("the setting", "redis_ignore_lifetimes" in str(e), True)
want("PERSIST", r.persist("py:room"), False)
want("TTL", r.ttl("py:room"), -1)
try:
    sys.exit(f"SET lowered a counter: {r.set('py:room', 1)!r}")
except redis.ResponseError as e:
    want("the reason", "numbers are never taken back" in str(e), True)

# A pipeline of this client is a transaction.
p = r.pipeline()
p.incr("py:room")
p.incr("py:other")
want("a transaction", p.execute(), [6001, 1])
p = r.pipeline()
p.incr("py:room")
p.delete("py:room")
try:
    sys.exit(f"a transaction with DEL: {p.execute()!r}")
except redis.RedisError:
    want("what it left", r.get("py:room"), b"6001")
want("INFO", r.info()["role"], "master")
want("another connection", redis.Redis(host=host, port=port).incr("py:room"), 6002)

c = redis.RedisCluster(host=host, port=port)
want("INCR through the client for clusters", c.incr("py:room"), 6003)
want("EXISTS through the client for clusters", c.exists("py:room"), 1)
