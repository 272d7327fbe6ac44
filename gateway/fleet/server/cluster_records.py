"""The fleet's records in the store of a cluster, of whose servers one at a time coordinates.

That one holds a key with a lease. Each of its writes checks that the key is still the one it put, so a server
that stood still for a while cannot overwrite what its successor decided.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import address_of
from gateway.aio.pump import Pump
from gateway.cluster.client import ClusterClient, Lease, NoAnswer, end_of
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.link import Link, greet
from gateway.cluster.peers import MemberAddress
from gateway.cluster.wire.commands import Check, Delete, Put, Revoke, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.fleet.errors import FleetError

# Applications can neither read nor write keys that begin with a zero byte.
RECORDS: Final = b"\x00fleet/records/"
COORDINATOR: Final = b"\x00fleet/coordinator"  # the number of the member whose server coordinates
PATIENCE_S: Final = 10.0  # for a change of leader
_LOOKS_A_LEASE: Final = 10  # by a server that stands by


class ClusterRecords:
    """A `HeldRecords`. `cluster_records` opens it."""

    def __init__(self, client: ClusterClient, lease: Lease, revision: int) -> None:
        """`revision`: at which this server put `COORDINATOR`."""
        self._client: Final = client
        self._lease: Final = lease
        self._is_ours: Final = Check(COORDINATOR, revision=revision)
        self._is_lost = False

    @property
    def is_held(self) -> bool:
        """As `HeldRecords.is_held`."""
        return self._lease.is_held and not self._is_lost

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """As `RecordStore.load`."""
        first = RECORDS + prefix.encode()
        end = end_of(first)
        records: dict[str, bytes] = {}
        while True:
            found = await self._client.look(first, end)
            records.update((one.key.removeprefix(RECORDS).decode(), one.value) for one in found.held)
            if found.is_all:
                return records
            first = found.held[-1].key + b"\0"

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """As `RecordStore.write`."""
        changes = tuple(
            Delete(RECORDS + key.encode()) if value is None else Put(RECORDS + key.encode(), value)
            for key, value in records.items()
        )
        try:
            outcome = await self._client.change(Transaction((self._is_ours,), changes))
        except NoAnswer:
            self._is_lost = True  # it may still arrive, after newer ones: only a new lease rules that out
            raise
        if not outcome.is_done:
            self._is_lost = True
            raise StorageError("another member's fleet server has taken over")


def local_client(socket: Path, cluster: str, member: int, clock: Clock) -> ClusterClient:
    """Of the member in the gateway on this machine, which offers its store at `socket`."""

    async def open_socket(new_pump: Callable[[], Pump]) -> None:
        with address_of(socket) as address:
            await asyncio.get_running_loop().create_unix_connection(new_pump, address)

    async def connect(_member: NodeId) -> Link | str:
        return await greet(Link(cluster, clock), open_socket)

    places = {member: MemberAddress(str(socket), 0)}
    return ClusterClient(cluster, places, clock=clock, patience_s=PATIENCE_S, connect=connect)


@asynccontextmanager
async def cluster_records(
    client: ClusterClient, member: int, *, standing_by: Callable[[int], None], lease_s: float
) -> AsyncIterator[ClusterRecords]:
    """Waits until no other server coordinates. Raises `GatewayError`.

    `client`: open. `standing_by(other)`: the server of that member coordinates. The end of the block hands
    over at once. Only where the store has failed, the others wait until the lease has ended.
    """
    while True:
        held = await client.get(COORDINATOR)
        if held is not None and int(held.value) != member:  # our own number is left from an earlier start
            standing_by(int(held.value))
            await asyncio.sleep(lease_s / _LOOKS_A_LEASE)
            continue
        async with client.lease(lease_s) as lease:
            is_unchanged = Check(COORDINATOR, revision=0 if held is None else held.revision)
            claim = Put(COORDINATOR, b"%d" % member, lease.number)
            outcome = await client.change(Transaction((is_unchanged,), (claim,)))
            if not outcome.is_done:
                continue
            try:
                yield ClusterRecords(client, lease, outcome.revision)
            except (FleetError, OSError):  # a fault of this machine: another member may do better
                await client.change(Revoke(lease.number))
                raise
            return
