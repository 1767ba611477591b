"""Clients for seqsvr, the per-key sequence service."""

from ._async import AsyncClient, AsyncSpace
from ._blocking import Client, Space, Watch
from ._config import Options
from ._errors import RefusedError, SeqsvrError, UnavailableError
from ._results import Advanced, Allocation, CallEvent, Difference, Gap, ParsedId, Update
from ._watch import AsyncWatch

__all__ = [
    "Advanced",
    "Allocation",
    "AsyncClient",
    "AsyncSpace",
    "AsyncWatch",
    "CallEvent",
    "Client",
    "Difference",
    "Gap",
    "Options",
    "ParsedId",
    "RefusedError",
    "SeqsvrError",
    "Space",
    "UnavailableError",
    "Update",
    "Watch",
]
