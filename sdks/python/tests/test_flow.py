"""The traces of the limit and the budget that all SDKs share."""

import json
from fractions import Fraction
from pathlib import Path
from typing import cast

import pytest

from seqsvr import _limit
from seqsvr._budget import Budget
from seqsvr._limit import Answer, Limit
from seqsvr._wire import Json

TRACES = json.loads((Path(__file__).parents[2] / "conformance/flow.json").read_bytes())


def seconds(milliseconds: int) -> float:
    """The traces meet the bounds exactly, which the rounding of floats would blur."""
    return cast("float", Fraction(milliseconds, 1000))


@pytest.mark.parametrize("trace", TRACES["window"], ids=lambda trace: trace["name"])
def test_the_limit_follows_the_shared_traces(trace: Json, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("ROUND_MIN", "LAG_MAX", "TARGET_DELAY"):
        monkeypatch.setattr(_limit, name, Fraction(str(getattr(_limit, name))))
    limit = Limit()
    for step in trace["steps"]:
        now = seconds(step["at"])
        if step["event"] == "answer":
            answer = Answer(seconds(step["sent"]), step["keys"], step.get("reports", False), step.get("full", False))
            limit.answered(now, answer, step["in_flight"])
        elif step["event"] == "review":
            limit.review(now, seconds(step["lag"]), step["in_flight"])
        elif step["event"] == "refusal":
            limit.refused(now, seconds(step["sent"]), step["in_flight"])
        else:
            assert step["event"] == "miss"
            limit.missed = now
        assert (limit.keys, limit.congested(now)) == (step["limit"], step["congested"]), step
        assert limit.silent(now) == step.get("silent", False), step


@pytest.mark.parametrize("trace", TRACES["budget"], ids=lambda trace: trace["name"])
def test_the_budget_follows_the_shared_traces(trace: Json) -> None:
    budget = Budget()
    for step in trace["steps"]:
        arguments = [] if step["event"] in ("earn", "thaw") else [seconds(step["at"])]
        results = [getattr(budget, step["event"])(*arguments) for _ in range(step.get("times", 100))]
        assert results.count(True) == step.get("granted", 0), step
