"""The shared store and the direct connection of a pair."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest

from gateway.cluster.client import ClusterClient
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.cluster.keyvalue.reserved_keys import RESERVED, changes_reserved_keys
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.peers import MemberAddress
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Renew, Request, Revoke, Transaction
from gateway.core.errors import GatewayError
from gateway.features.redundancy.partner import (
    BODY_BYTES_MAX,
    HANDLED_MAX,
    PartnerError,
    PartnerUnreachableError,
)
from gateway.features.redundancy.ports import NotActiveError
from tests.features.redundancy.rig import PairRig
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = pytest.mark.simulation
KEY = RESERVED + b"role"


def test_each_way_to_change_a_reserved_key_is_detected():
    store, everything = Store(), Delete(b"\0", b"\xff")
    assert not changes_reserved_keys(everything, store)
    for index, operation in enumerate([Grant(1000), Grant(1000), Put(KEY, b"1", 1)]):
        store.apply(index, Request(0, operation))
    changes = [Put(KEY, b""), Delete(KEY), everything, Put(b"a", b"", 1)]
    for operation in (*changes, *(Transaction((), (), (change,)) for change in changes), Revoke(1), Renew(1)):
        assert changes_reserved_keys(operation, store), operation
    for operation in (Put(b"a", b"", 2), Revoke(2), Delete(b"\1", b"\xff"), Delete(b"\0", RESERVED)):
        assert not changes_reserved_keys(operation, store), operation


def test_only_the_holder_of_the_lease_commits(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            await rig.lead(3)
            first, second = rig.service(1).pair, rig.service(2).pair
            async with ClusterClient(
                "north", {3: MemberAddress("127.0.0.1", 7403)}, clock=rig[3].clock
            ) as client:
                with pytest.raises(GatewayError, match="reserved"):
                    await client.put(KEY, b"2")

            async def commit_and_watch():
                revision = await first.role.commit([Put(b"test/a", b"1")])
                assert await first.role.commit([Put(b"test/a", b"2")], [Check(b"test/a", 0)]) is None
                async with aclosing(first.store.watch(b"test/")) as changes:
                    assert (await anext(changes))[b"test/a"].changed == revision
                    await first.role.commit([Delete(b"test/", b"test0")])
                    assert await anext(changes) == {b"test/a": None}

            await rig[1].call(commit_and_watch)
            with pytest.raises(NotActiveError):
                await rig[2].call(lambda: second.role.commit([Put(b"test/b", b"")]))
            rig.network.cut(1, 3)
            with pytest.raises(StoreUnavailableError) as failure:
                await rig[1].call(lambda: first.role.commit([Put(b"test/late", b"")]))
            assert failure.value.is_unknown
            await rig.until_active(2)
            rig.heal()  # the transaction reaches the leader now
            await asyncio.sleep(2)
            assert second.store.items(b"test/") == {}

    run(main())


@reaches(
    "gateway.features.redundancy.partner.BODY_BYTES_MAX", "gateway.features.redundancy.partner.HANDLED_MAX"
)
def test_requests_to_the_partner(tmp_path, monkeypatch):
    monkeypatch.setattr("gateway.features.redundancy.service.create_parts", lambda _pair: [])

    async def requests(partner):
        assert len(await partner.request("echo", bytes(BODY_BYTES_MAX))) == BODY_BYTES_MAX
        with pytest.raises(PartnerError, match="expected at most"):
            await partner.request("echo", bytes(BODY_BYTES_MAX + 1))
        with pytest.raises(PartnerError, match="does not support"):
            await partner.request("other")
        bodies = [b"%d" % number for number in range(HANDLED_MAX + 1)]
        *responses, last = await asyncio.gather(
            *(partner.request("echo", body) for body in bodies), return_exceptions=True
        )
        assert responses == bodies[:-1]
        assert "already handling" in str(last)
        with pytest.raises(PartnerUnreachableError):
            await partner.request("echo", timeout_s=0.1)

    async def main():
        async with PairRig(tmp_path, {"gateway": {}}) as rig:
            rig.service(2).pair.partner.serve("echo", lambda body: asyncio.sleep(0.5, body))
            await rig[1].call(lambda: requests(rig.service(1).pair.partner))

    run(main())
