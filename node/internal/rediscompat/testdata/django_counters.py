"""Prints what django-redis gets from the server at HOST PORT."""

import sys
from concurrent.futures import ThreadPoolExecutor

from django.conf import settings
from django.core.cache import cache

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://{sys.argv[1]}:{sys.argv[2]}/1",
        }
    }
)

print(cache.add("room", 0, None), cache.add("room", 5, None), cache.get("room"))
with ThreadPoolExecutor(4) as pool:
    numbers = list(pool.map(lambda _: cache.incr("room"), range(800)))
print(len(set(numbers)), min(numbers), max(numbers))
print(cache.get_or_set("seeded", 57), cache.incr("seeded", 10), cache.incr("seeded", 0))
print(cache.incr("new", ignore_key_check=True), cache.get_many(["new", "missing"]))
try:
    cache.incr("missing")
except ValueError as error:
    print(error, cache.has_key("missing"))
