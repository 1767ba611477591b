"""A node that lacks what the SDK needs is refused."""

import json

import pytest
from stubs import client_of, stubs

import seqsvr


async def answer_as_an_old_node(writer, seen, _body, _cluster):
    watch = seen.path.startswith("/v1/watch")
    status, detail = (404, "there is no POST /v1/watch") if watch else (400, 'unknown field "partial"')
    text = json.dumps({"kind": "invalid_argument", "detail": detail, "remedy": "", "may_have_allocated": False})
    writer.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


async def test_a_node_that_is_too_old_is_refused():
    async with stubs(1) as (node,), client_of(node) as client:
        node.answer = answer_as_an_old_node
        with pytest.raises(seqsvr.RefusedError, match="upgrade the cluster") as refusal:
            await client.space("conv").alloc("a")
        assert (refusal.value.kind, node.count("POST")) == ("unsupported", 1)
        with pytest.raises(seqsvr.RefusedError, match="upgrade the cluster"):
            await anext(aiter(client.space("conv").watch(["a"])))


async def test_a_client_with_a_cluster_id_takes_no_number_from_a_node_that_does_not_confirm_it():
    async with stubs(1) as (node,), client_of(node) as unpinned, client_of(node, cluster_id="one") as pinned:
        answer = node.answer

        async def answer_without_checking(writer, seen, body, _cluster):
            seen.headers.pop("seqsvr-cluster-id", None)
            await answer(writer, seen, body, "")

        node.answer = answer_without_checking
        assert (await unpinned.space("conv").alloc("a")).first == 100
        with pytest.raises(seqsvr.RefusedError, match="does not confirm the cluster ID") as refusal:
            await pinned.space("conv").alloc("a")
        assert refusal.value.kind == "unsupported"
