"""The same application, for a server that loads it after gevent's patches and before the fork."""

from gevent import monkey

monkey.patch_all()

from webapp import application  # noqa: E402

__all__ = ["application"]
