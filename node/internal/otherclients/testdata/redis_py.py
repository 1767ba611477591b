"""Increments counters in each mode of redis-py, as redis_test.go describes."""

import itertools
import os
import sys
import threading
import time

import redis


def count(name: str, client: redis.Redis) -> None:
    for i in itertools.count():
        key = f"room:{i % 6}"
        try:
            os.write(1, f"{name} {key} {client.incr(key)}\n".encode())
        except redis.RedisError as error:
            print(name, error, file=sys.stderr)
        time.sleep(0.05)


nodes = [(host, int(port)) for host, port in (arg.split(":") for arg in sys.argv[1:])]
options = {"password": os.environ["SEQ_TOKEN"], "socket_timeout": 2}
threading.Thread(target=count, args=("redis-py/plain", redis.Redis(*nodes[0], **options))).start()
count("redis-py/sentinel", redis.Sentinel(nodes, sentinel_kwargs=options, **options).master_for("mymaster"))
