"""A reply that does not confirm the cluster ID is refused."""

import pytest
from stubs import client_of, stubs

import seqsvr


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
