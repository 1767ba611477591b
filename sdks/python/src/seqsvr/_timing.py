"""Where the time of a call went."""

import re

_QUOTED = r'"(?:[^"\\]|\\.)*"'
_METRICS = re.compile(rf'(?:[^,"]|{_QUOTED})+')
_PARAMETERS = re.compile(rf'(?:[^;"]|{_QUOTED})+')
_DURATION = re.compile(r'\s*dur\s*=\s*("?)([0-9]{1,12}(?:\.[0-9]+)?)\1\s*', re.IGNORECASE)


def node_time(server_timing: str) -> float:
    """Returns the seconds of the metric `seqsvr` in a Server-Timing header, or 0. Proxies add metrics of their own."""
    for metric in _METRICS.findall(server_timing):
        name, *parameters = _PARAMETERS.findall(metric) or [""]
        if name.strip() == "seqsvr":
            for parameter in parameters:
                if match := _DURATION.fullmatch(parameter):
                    return float(match[2]) / 1000
    return 0.0


def unsent(queued: float) -> str:
    """Returns the end of the message of a timeout before any request."""
    return f" ({queued * 1000:.0f} ms in the client's queue; nothing was sent)"


def sent(queued: float, rest: float, attempts: int, node: str, reported: float) -> str:
    """Returns the end of the message of any other timeout."""
    count = "1 attempt" if attempts == 1 else f"{attempts} attempts"
    report = f", which reported {reported * 1000:.0f} ms" if reported else ""
    return f" ({queued * 1000:.0f} ms in the client's queue, then {rest * 1000:.0f} ms in {count}, the last at {node}{report})"
