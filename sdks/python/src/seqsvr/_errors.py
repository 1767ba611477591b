"""The errors that calls raise."""


class SeqsvrError(Exception):
    """A call failed.

    If `may_have_allocated` is true, a number may have been issued without reaching the caller.
    Repeat the call with `request_id` to get that number, unless the error is a RefusedError.
    """

    def __init__(self, kind: str, message: str, may_have_allocated: bool = False, request_id: str | None = None) -> None:
        super().__init__(kind, message)
        self.kind = kind
        self.message = message
        self.may_have_allocated = may_have_allocated
        self.request_id = request_id

    def __str__(self) -> str:
        text = f"{self.kind}: {self.message}"
        if self.may_have_allocated and self.kind != "unknown_result":
            text += f" (a number may have been allocated: retry with request ID {self.request_id!r})"
        return text


class RefusedError(SeqsvrError):
    """Repeating the call cannot help.

    The usual kinds are invalid_argument, unauthorized, exhausted, wrong_cluster, unsupported and unknown_result.
    """


class UnavailableError(SeqsvrError):
    """No node answered in time (kind unavailable), the cluster is overloaded (busy), or the client closed (closed)."""


def invalid(message: str) -> RefusedError:
    return RefusedError("invalid_argument", message)


def closed() -> UnavailableError:
    return UnavailableError("closed", "the client is closed")
