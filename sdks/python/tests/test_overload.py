"""The window and the budget on a simulated clock, and calls to nodes that are overloaded or have lost a Set."""

import asyncio
import contextlib
import gc
import json
import math
from collections import Counter, deque
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

import seqsvr
from seqsvr._attempt import Job
from seqsvr._backend import Entry, Json
from seqsvr._budget import Budget
from seqsvr._calls import Call, alloc
from seqsvr._gate import Gate, Ticket
from seqsvr._nodes import Nodes
from seqsvr._pass import Pass
from seqsvr._setstate import SetState
from seqsvr._window import Answer

DOWN = {"status": 503, "kind": "unavailable", "detail": "Set s2 is down", "remedy": "wait", "set_down": "s2"}
OVERLOADED = {"status": 429, "kind": "busy", "detail": "overloaded", "remedy": "wait", "overloaded": True}


def try_take(gate: Gate, now: float, ticket: Ticket) -> bool:
    if not gate.full:
        gate.take(now, ticket)
    return ticket.room > 0


def simulate(gate: Gate, arrivals: Callable[[int], int], timeout: float, commit: int = 5, stall: range = range(0)) -> Counter[str]:
    """Offers calls of 100 keys for 20 s to a cluster that serves 50 of them a second. Integers are milliseconds."""
    result: Counter[str] = Counter()
    sent: deque[tuple[int, float, Ticket]] = deque()
    free = 0
    for tick in range(0, 40_000, 5):
        now = tick / 1000
        while sent and sent[0][0] <= tick:
            _, at, ticket = sent.popleft()
            gate.answered(now, Answer(at, 100, False))
            gate.leave(ticket)
            result["served" if now <= ticket.deadline else "late"] += 1
        decided = []
        for _ in range(arrivals(tick) if tick < 20_000 else 0):
            ticket = Ticket(100, timeout, now + timeout, lambda _: None)
            if try_take(gate, now, ticket):
                decided.append(ticket)
            else:
                gate.enqueue(now, ticket)
        while waiter := gate.next(now):
            decided.append(waiter)
        for ticket in decided:
            if ticket.room == 0:
                result["refused"] += 1
                continue
            free = max(free, tick) + 20
            if free in stall:
                free = stall.stop
            sent.append((free + commit, now, ticket))
    return result


def test_a_surge_is_served_at_the_capacity_and_the_rest_is_refused() -> None:
    gate = Gate()
    result = simulate(gate, lambda _: 1, 1.0)
    assert result["served"] >= 950
    assert result["late"] <= 10
    assert gate.window.limit < 1024


def test_a_burst_that_fits_its_deadlines_succeeds() -> None:
    assert simulate(Gate(), lambda tick: 400 if tick == 0 else 0, 10.0) == {"served": 400}


def test_a_slow_disk_is_no_overload() -> None:
    assert simulate(Gate(), lambda tick: tick % 40 == 0, 10.0, commit=500) == {"served": 500}


def test_an_election_refuses_no_call_with_the_default_timeout() -> None:
    assert simulate(Gate(), lambda tick: tick % 40 == 0, 10.0, stall=range(5000, 6800)) == {"served": 500}


def test_stuck_calls_give_up_their_room_and_the_one_behind_them_keeps_its_chance() -> None:
    gate, tickets = Gate(), [Ticket(5000, 1.05, 1.05, lambda _: None) for _ in range(3)]
    assert [try_take(gate, 0, ticket) for ticket in tickets] == [True, True, False]
    gate.enqueue(0, tickets[2])
    assert [gate.next(0.999), gate.next(1)] == [None, tickets[2]]
    assert tickets[2].room == 512


def test_the_budget_covers_a_failover_and_nothing_during_congestion() -> None:
    budget = Budget()

    def granted(now: float) -> int:
        return sum(budget.spend(now) for _ in range(50))

    assert [granted(0), granted(1)] == [20, 2]
    for _ in range(35):
        budget.earn()
    assert granted(1) == 3
    budget.freeze(60)
    assert [granted(60.999), granted(61)] == [0, 20]


def test_retries_and_polls_leave_half_of_the_budget_to_second_attempts() -> None:
    budget = Budget()
    assert sum(budget.spend_spare(0) for _ in range(50)) == 10
    assert sum(budget.spend(0) for _ in range(50)) == 10


def test_a_report_of_a_down_set_is_doubted_rarely_and_only_while_nothing_is_served() -> None:
    with contextlib.closing(asyncio.new_event_loop()) as loop:
        state = SetState(loop)
        state.served(0)
        assert [state.doubts_node(now) for now in (0.999, 1, 5.999, 6)] == [False, True, False, True]


@contextlib.contextmanager
def two_nodes(problem_of: Callable[[str, int], Json | None], bodies: list[Json] | None = None) -> Iterator[tuple[list[str], list[str]]]:
    """Yields two URLs of one server, and the paths requested. `problem_of` takes a key and the request's number."""
    paths: list[str] = []
    counters: Counter[str] = Counter()

    def result(key: str) -> Json:
        if problem := problem_of(key, len(paths)):
            return {"error": problem}
        counters[key] += 1
        return {"key": key, "first": counters[key], "count": 1, "prev": counters[key] - 1, "replayed": False}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            paths.append(self.path)
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            if bodies is not None:
                bodies.append(body)
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps({"results": [result(key) for key in body["keys"]]}).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield [f"http://127.0.0.1:{server.server_port}/{name}" for name in "ab"], paths
        finally:
            server.shutdown()


def test_a_down_set_fails_its_keys_beside_healthy_ones_and_the_client_keeps_its_node() -> None:
    nodes = two_nodes(lambda key, _: DOWN if key == "lost" else None)
    with nodes as (urls, paths), seqsvr.Client(urls=urls, attempt_timeout=60) as client:
        lost, healthy = client.space("conv").alloc_many(["lost", "a"])
        client.space("conv").alloc("a")
    assert str(lost) == "unavailable: Set s2 is down; wait"
    assert isinstance(healthy, seqsvr.Allocation)
    assert paths == [paths[0]] * 2


def test_a_call_waits_for_a_down_set_if_it_has_no_other_keys_or_extra_patience() -> None:
    nodes = two_nodes(lambda key, n: DOWN if key == "lost" and n % 2 == 1 else None)
    with nodes as (urls, _), seqsvr.Client(urls=urls, attempt_timeout=60) as client:
        assert client.space("conv").alloc("lost").first == 1
        assert isinstance(client.space("conv").alloc_many(["lost", "a"], timeout=11)[0], seqsvr.Allocation)


def test_an_overloaded_node_keeps_the_client_and_gets_a_calls_keys_again_together() -> None:
    nodes = two_nodes(lambda _, n: OVERLOADED if n == 1 else None)
    with nodes as (urls, paths), seqsvr.Client(urls=urls, attempt_timeout=60) as client:
        assert all(isinstance(result, seqsvr.Allocation) for result in client.space("conv").alloc_many(["a", "b"]))
    assert paths == [paths[0]] * 2


@pytest.mark.parametrize(("reports", "other_key"), [(1, 1000), (2, 2)], ids=["by one of its nodes", "within one Set"])
def test_a_routed_call_outlasts_reports_of_a_down_set(reports: int, other_key: int) -> None:
    async def main(urls: list[str]) -> None:
        sets = [{"name": name, "nodes": ["a"], "owners": [0]} for name in ("s1", "s2")]
        ranges = [{"from": "0", "set": "s1"}, {"from": "1000", "set": "s2"}]
        table = {"sets": sets, "spaces": [{"name": "uid", "kind": "uid", "exact": False, "ranges": ranges}]}
        nodes = Nodes({"urls": urls}, has_tls=False)
        async with seqsvr.AsyncClient(urls=urls, attempt_timeout=60) as client:
            client._state(asyncio.get_running_loop()).router.install(table, nodes, {"a": nodes.current})
            assert isinstance((await client.space("uid").alloc_many([1, other_key]))[0], seqsvr.Allocation)

    problems = iter([DOWN] * reports)
    with two_nodes(lambda key, _: next(problems, None) if key == "1" else None) as (urls, _):
        asyncio.run(main(urls))


def test_calls_that_wait_for_room_keep_their_order_or_end_unsent_with_one_error() -> None:
    async def main(urls: list[str]) -> None:
        async with seqsvr.AsyncClient(urls=urls, attempt_timeout=60) as client:
            conv = client.space("conv")
            _, _, (a, b), last = await asyncio.gather(
                conv.alloc_many(["a"] * 512),
                conv.alloc_many(["a"] * 512),
                conv.alloc_many(["a", "b"], request_id="m1", timeout=1e-9),
                conv.alloc("a"),
            )
        assert a is b
        assert isinstance(a, seqsvr.UnavailableError)
        assert (a.may_have_allocated, a.request_id, last.first) == (False, "m1", 1025)

    with two_nodes(lambda *_: None) as (urls, _):
        asyncio.run(main(urls))


def test_after_a_refusal_calls_like_it_need_a_wide_margin_for_a_second() -> None:
    gate = Gate()

    def admits(now: float, timeout: float, left: float) -> bool:
        ticket = Ticket(1, timeout, now + left, lambda _: None)
        gate.enqueue(now - 0.01, ticket)
        gate.answered(now, Answer(now - 0.01, 1, False))
        return gate.next(now) is ticket and ticket.room > 0

    assert [admits(0.1, 1, 0.2), admits(0.2, 1, 0.001), admits(0.3, 1, 0.2)] == [True, False, False]
    assert [admits(0.4, 10, 0.2), admits(1.4, 1, 0.2)] == [True, True]


def test_the_delay_of_calm_times_does_not_shrink_a_congested_window() -> None:
    window = Gate().window
    for i in range(1, 31):
        window.answered(i + 0.4, Answer(i, 1, i == 30), 1)
    assert window.limit == 1024


@pytest.mark.parametrize(
    ("delay", "in_flight", "congested", "limit"),
    [(0.005, 1, False, 256), (0.005, 200, False, 400), (0.03, 1, False, 410), (0.4, 256, False, 1024), (0.4, 256, True, 128)],
    ids=["calm", "twice its use", "distant", "slow disk", "congestion"],
)
def test_a_resting_window_follows_its_use_and_delay(delay: float, in_flight: int, congested: bool, limit: int) -> None:
    window = Gate().window
    for sent in (0, 0.1):
        window.answered(sent + 0.005, Answer(sent, 1, False), 1)
    window.answered(0.2 + delay, Answer(0.2, 1, congested), in_flight)
    assert window.limit == limit


@pytest.mark.parametrize("timeouts", [[1.9, 4.5, 7], [2.5, 4.5, 12]])
def test_a_congested_node_is_told_the_first_deadline_that_it_can_meet(timeouts: list[float], monkeypatch: pytest.MonkeyPatch) -> None:
    async def main(urls: list[str]) -> None:
        async with seqsvr.AsyncClient(urls=urls, attempt_timeout=60) as client:
            client._state(asyncio.get_running_loop()).router.seeds.state.budget.freeze(math.inf)
            await asyncio.gather(*(client.space("conv").alloc_many(["a"], timeout=timeout) for timeout in timeouts))

    monkeypatch.setattr(Gate, "usual", 2.0)
    bodies: list[Json] = []
    with two_nodes(lambda *_: None, bodies) as (urls, _):
        asyncio.run(main(urls))
    assert 1000 * timeouts[0] < bodies[0]["timeout_ms"] <= 4500


def test_calls_and_their_keys_are_freed_without_the_garbage_collector() -> None:
    def alive() -> int:
        return sum(type(thing) in (Entry, Job, Call, Pass) for thing in gc.get_objects())

    async def main(urls: list[str]) -> None:
        async with seqsvr.AsyncClient(urls=urls, attempt_timeout=60) as client:
            space = client.space("conv")
            # Two calls fill the window. The third waits for room, and the fourth ends while it waits.
            calls = [space.alloc_many(range(600), timeout=timeout) for timeout in (60, 60, 60, 1e-9)]
            served = [isinstance(results[0], seqsvr.Allocation) for results in await asyncio.gather(*calls)]
            assert served == [True, True, True, False]

    gc.disable()
    try:
        before = alive()
        with two_nodes(lambda *_: None) as (urls, _):
            asyncio.run(main(urls))
        assert alive() <= before
    finally:
        gc.enable()


def test_a_call_whose_caller_has_left_makes_no_entries_and_keeps_no_room() -> None:
    async def main() -> None:
        loop = asyncio.get_running_loop()
        call = Call(alloc("conv", range(20), 1, None), 60, lambda: None)
        call.conclude(None, cancelled=True)
        async with seqsvr.AsyncClient(urls="http://127.0.0.1") as client:
            client._submit(call, loop)
            assert call.entries == []
            assert client._state(loop).router.seeds.state.gate_of(call.lane).load == 0

    asyncio.run(main())


def test_an_overloaded_node_keeps_an_unconfirmed_commit_and_gets_more_time_after_the_second_timeout() -> None:
    unconfirmed = OVERLOADED | {"status": 504, "kind": "unknown_result", "may_have_allocated": True}
    bodies: list[Json] = []
    nodes = two_nodes(lambda _, n: {1: OVERLOADED, 2: unconfirmed, 3: unconfirmed}.get(n), bodies)
    with nodes as (urls, paths), seqsvr.Client(urls=urls, attempt_timeout=7) as client:
        client.space("conv").alloc_many(["a", "b"])
    assert paths == [paths[0]] * 4
    assert [body["timeout_ms"] for body in bodies] == [4000, 4000, 4000, 5000]
