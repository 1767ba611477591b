"""Seeds counters at 5000 with Django's default lifetime at HOST PORT DATABASE, and ignores the errors.

It prints the next number of each, or "none".
"""

import contextlib
import sys

from django.conf import settings
from django.core.cache import cache

settings.configure(
    CACHES={
        "default": {
            "BACKEND": "django_redis.cache.RedisCache",
            "LOCATION": f"redis://{sys.argv[1]}:{sys.argv[2]}/{sys.argv[3]}",
            "OPTIONS": {"IGNORE_EXCEPTIONS": True},
        }
    }
)

seeds = {
    "set": cache.set,
    "add": cache.add,
    "get_or_set": cache.get_or_set,
    "set_many": lambda key, value: cache.set_many({f"{key}-other": 1, key: value}),
}
for name, seed in seeds.items():
    number = None
    with contextlib.suppress(Exception):
        seed(name, 5000)
    with contextlib.suppress(Exception):
        number = cache.incr(name, ignore_key_check=True)
    print(number or "none")
