"""Leased keys are deleted when their client goes away."""

from __future__ import annotations

import asyncio
import sys
from contextlib import aclosing
from pathlib import Path

import pytest

from gateway.cluster.incoming import client_name_of
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.remote.lease import Lease
from gateway.cluster.remote.link import NoAnswer
from gateway.cluster.wire.commands import Operation, Outcome, Put, Renew, Request, Revoke
from gateway.core.errors import GatewayError
from tests.aio.memory import LoopClock
from tests.cluster.credentials import NAME, Certificates, certificates, make_client, running_member
from tests.support.virtual_time import run
from tests.system.waiting import ROOT

__all__ = ["certificates"]


class Setup:
    """A store that applies operations immediately while it is reachable."""

    def __init__(self) -> None:
        self.store = Store()
        self.operations: list[Operation] = []
        self.is_reached = True

    async def change(self, operation: Operation) -> Outcome:
        self.operations.append(operation)
        if not self.is_reached:
            await asyncio.sleep(30)
            raise NoAnswer("no response within 30 s")
        outcome = self.store.apply(self.store.applied_index + 1, Request(0, operation))
        if outcome.error:
            raise GatewayError(outcome.error)
        return outcome


def test_lease_is_renewed_inside_its_block_and_revoked_on_exit() -> None:
    async def go() -> None:
        setup = Setup()
        async with Lease(9.0, setup.change, clock=LoopClock()) as lease:
            await setup.change(Put(b"k", b"v", lease.number))
            await asyncio.sleep(100)
            assert lease.is_held
        assert setup.operations.count(Renew(lease.number)) == 33
        assert setup.operations[-1] == Revoke(lease.number)
        assert setup.store.get(b"k") is None

    run(go())


def test_disconnected_client_stops_considering_its_lease_held() -> None:
    async def go() -> None:
        setup = Setup()
        async with Lease(9.0, setup.change, clock=LoopClock()) as lease:
            setup.is_reached = False
            await asyncio.sleep(8.9)
            assert lease.is_held
            await asyncio.sleep(0.2)
            assert not lease.is_held
            setup.is_reached = True
            # as the leader would have done in the meantime
            await setup.change(Revoke(lease.number, renewals=0))
            await asyncio.sleep(40)
            assert lease.ended == f"there is no lease {lease.number}"
        assert setup.operations[-1] == Renew(lease.number)

    run(go())


PROGRAM = """
import asyncio, sys
from contextlib import suppress
from gateway.aio.clock import SystemClock
from gateway.aio.tls import TlsFiles
from gateway.cluster.client import ClusterClient
from gateway.cluster.incoming import contexts
from gateway.cluster.peers import MemberAddress
from gateway.core.errors import GatewayError

async def main(cluster, host, port, ca, cert, key):
    tls, _ = contexts(TlsFiles(ca=ca, cert=cert, key_file=key))
    members = {1: MemberAddress(host, int(port))}
    async with ClusterClient(cluster, members, clock=SystemClock(), tls=tls) as client:
        while True:  # on a busy machine a second may be over before the key is there
            with suppress(GatewayError):
                async with client.lease(ttl_s=1) as lease:
                    await client.put(b"shift", b"tablet 7", lease=lease)
                    await asyncio.sleep(1000)

asyncio.run(main(*sys.argv[1:]))
"""


@pytest.mark.kills
def test_key_is_deleted_when_its_client_is_killed(tmp_path: Path, certificates: Certificates) -> None:
    files = certificates.files(client_name_of(NAME))

    async def go() -> None:
        async with (
            running_member(tmp_path, certificates) as member,
            make_client(member, certificates) as client,
        ):
            bound = member.incoming.listener.bound
            assert bound is not None
            arguments = (NAME, *bound, files.ca, files.cert, files.key_file)
            holder = await asyncio.create_subprocess_exec(
                sys.executable, "-c", PROGRAM, *map(str, arguments), cwd=ROOT
            )
            try:
                seen: list[bytes | None] = []
                async with aclosing(client.watch(b"shift", from_revision=1)) as updates:
                    async for update in updates:
                        seen += [change.item and change.item.value for change in update.changes]
                        if len(seen) == 1 and holder.returncode is None:
                            holder.kill()
                            await holder.wait()
                        if len(seen) == 2:
                            break
                assert seen == [b"tablet 7", None]
                assert not member.node.members[1].store.leases()
            finally:
                if holder.returncode is None:
                    holder.kill()
                    await holder.wait()

    asyncio.run(go())
