"""A Django application for the suite's web servers. EARLY_CALL makes it use the client before the fork."""

import os
from typing import Any

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connections
from django.http import HttpResponse
from django.urls import path

import seqsvr

database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DEBUG_PROPAGATE_EXCEPTIONS=True, DATABASES={"default": database})
chat = seqsvr.Client(timeout=60).space("chat")
if os.environ.get("EARLY_CALL"):
    chat.current("early")


def send(request: Any, room: str) -> Any:
    number = chat.alloc(room).first
    with chat.watch([room]) as watch:
        assert next(watch).current >= number
    # Django refuses a query if it finds a running event loop. Its default connection cannot be used,
    # because greenlets share it if Django was loaded before gevent's patches.
    connections.create_connection("default").cursor().execute("SELECT 1")
    return HttpResponse(str(number))


urlpatterns = [path("send/<room>", send)]
application = get_wsgi_application()
