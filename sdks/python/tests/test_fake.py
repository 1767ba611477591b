import asyncio
import contextvars
import pickle
import threading
import uuid

import pytest

import seqsvr
from seqsvr.testing import Fake


def test_request_ids_replay():
    conv = Fake().client().space("conv")
    text = "6f1c1a52-3b0e-4a3c-9d55-0a9b6f2b7c11"
    assert conv.alloc("a", 3, request_id=text) == seqsvr.Allocation("a", 1, 3, 0, None, False)
    assert conv.alloc("a", 3, request_id=text.upper().replace("-", "")) == seqsvr.Allocation("a", 1, 3, 0, None, True)
    with pytest.raises(seqsvr.RefusedError, match="another count"):
        conv.alloc("a", request_id=text)
    assert conv.alloc("a").first == 4


def test_skip_and_advance_declare_gaps():
    fake = Fake()
    conv = fake.client().space("conv")
    fake.skip("conv", "a", 10)
    assert conv.alloc("a").gap == seqsvr.Gap(1, 10)
    assert conv.gaps("a") == [seqsvr.Gap(1, 10, "skip")]
    assert conv.advance("a", 20) == seqsvr.Advanced("a", 11, 20, True)
    assert not conv.advance("a", 30, if_none=True).raised
    assert [(gap.first, gap.last) for gap in conv.gaps("a")] == [(1, 10), (12, 20)]
    assert [(d.missing, d.in_gaps, d.ahead) for d in conv.diff_many({"a": 5, "b": 2})] == [(15, 14, 0), (0, 0, 2)]


def test_lost_reply_is_recovered_with_the_request_id_of_the_error():
    fake = Fake()
    conv = fake.client().space("conv")
    fake.fail(seqsvr.UnavailableError("unavailable", "lost", may_have_allocated=True))
    with pytest.raises(seqsvr.UnavailableError) as caught:
        conv.alloc("a")
    error = pickle.loads(pickle.dumps(caught.value))
    assert error.may_have_allocated
    assert error.request_id.startswith("e55e951d-007a-")
    assert str(uuid.UUID(error.request_id)) == error.request_id
    assert conv.alloc("a", request_id=error.request_id).replayed


@pytest.mark.parametrize(
    "arguments", [{"key": ""}, {"key": None}, {"key": "\ud800"}, {"count": 0}, {"count": 1.5}, {"count": True}, {"request_id": ""}]
)
def test_bad_arguments_are_refused(arguments):
    with pytest.raises(seqsvr.RefusedError) as caught:
        Fake().client().space("conv").alloc(**{"key": "a", **arguments})
    assert (caught.value.kind, caught.value.may_have_allocated) == ("invalid_argument", False)


def test_a_string_is_not_a_list_of_keys():
    with pytest.raises(seqsvr.RefusedError, match="list of keys"):
        Fake().client().space("conv").alloc_many("abc")


def test_hook_has_the_callers_context_and_cannot_fail_the_call():
    trace, seen = contextvars.ContextVar("trace"), []

    def hook(event):
        seen.append((trace.get(), event.operation, event.keys, event.error.kind))
        raise RuntimeError

    trace.set("t1")
    assert Fake().client(hook).space("conv").current_many(["a", ""])[0] == 0
    assert seen == [("t1", "current", 2, "invalid_argument")]


def test_blocking_watch_changes_keys_and_ends_from_another_thread():
    client = Fake().client()
    conv = client.space("conv")
    watch = conv.watch(["a"])
    assert next(watch) == seqsvr.Update("a", 0)
    watch.remove(["a"])
    conv.alloc_many(["a", "b"])
    watch.add(["b"])
    assert watch.poll(30) == seqsvr.Update("b", 1)
    assert watch.poll(0.01) is None
    threading.Timer(0.01, client.close).start()
    assert list(watch) == []
    with pytest.raises(seqsvr.UnavailableError, match="closed"):
        conv.alloc("a")


def test_async_client_serves_one_loop_after_another():
    client = Fake().async_client()
    assert [asyncio.run(client.space("conv").alloc(7)).first for _ in range(2)] == [1, 2]
    assert asyncio.run(client.new_ids("segment", 2, above=50)) == ["51", "52"]


def test_the_limits_of_a_cluster_apply():
    with Fake().client() as client:
        uid = client.space("uid")
        for key, count in [(1, 1_000_001), ("alice", 1), ("-1", 1), (2**32, 1)]:
            with pytest.raises(seqsvr.RefusedError, match="invalid_argument"):
                uid.alloc(key, count)
        assert uid.alloc(2**32 - 1, 1_000_000).last == 1_000_000
        assert uid.watch(["alice"]).poll(30).error.kind == "invalid_argument"
