"""The fleet's records in a cluster's store. Only one member's fleet server is the coordinator at a time.

The coordinator holds a key with a lease. Each of its writes checks that this key is unchanged, so a server
that was paused for a while cannot overwrite its successor's decisions.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import socket_address
from gateway.aio.transport.pump import Pump
from gateway.cluster.client import ClusterClient, Lease, NoAnswer, end_of
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.peers import MemberAddress
from gateway.cluster.remote.link import Link, handshake
from gateway.cluster.wire.commands import Check, Delete, Put, Revoke, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import StorageError
from gateway.fleet.errors import FleetError

# Applications can neither read nor write keys that begin with a zero byte.
RECORDS: Final = b"\x00fleet/records/"
# holds the number of the member whose server is the coordinator
COORDINATOR: Final = b"\x00fleet/coordinator"
TIMEOUT_S: Final = 10.0  # long enough for a leader change
_POLLS_PER_LEASE: Final = 10  # how often a standby server polls per lease period


class ClusterRecords:
    """The `ExclusiveRecordStore` implementation for a cluster. Open it with `cluster_records`."""

    def __init__(self, client: ClusterClient, lease: Lease, revision: int) -> None:
        """Create the store. `revision` is the revision at which this server wrote `COORDINATOR`."""
        self._client: Final = client
        self._lease: Final = lease
        self._is_ours: Final = Check(COORDINATOR, revision=revision)
        self._is_lost = False

    @property
    def is_owner(self) -> bool:
        """Whether this server still holds the coordinator lease."""
        return self._lease.is_held and not self._is_lost

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """Return all records whose key starts with `prefix`."""
        first = RECORDS + prefix.encode()
        end = end_of(first)
        records: dict[str, bytes] = {}
        while True:
            page = await self._client.look(first, end)
            records.update((entry.key.removeprefix(RECORDS).decode(), entry.value) for entry in page.held)
            if page.is_all:
                return records
            first = page.held[-1].key + b"\0"

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """Write records in one transaction, provided that this server is still the coordinator.

        None deletes a record.
        """
        changes = tuple(
            Delete(RECORDS + key.encode()) if value is None else Put(RECORDS + key.encode(), value)
            for key, value in records.items()
        )
        try:
            outcome = await self._client.change(Transaction((self._is_ours,), changes))
        except NoAnswer:
            # the write may still arrive after newer ones; only a new lease rules that out
            self._is_lost = True
            raise
        if not outcome.is_done:
            self._is_lost = True
            raise StorageError("another member's fleet server has taken over")


def local_client(socket: Path, cluster: str, member: int, clock: Clock) -> ClusterClient:
    """Return a client for the cluster member in the local gateway, which serves its store on `socket`."""

    async def open_socket(new_pump: Callable[[], Pump]) -> None:
        with socket_address(socket) as address:
            await asyncio.get_running_loop().create_unix_connection(new_pump, address)

    async def connect(_member: NodeId) -> Link | str:
        return await handshake(Link(cluster, clock), open_socket)

    addresses = {member: MemberAddress(str(socket), 0)}
    return ClusterClient(cluster, addresses, clock=clock, patience_s=TIMEOUT_S, connect=connect)


@asynccontextmanager
async def cluster_records(
    client: ClusterClient, member: int, *, standing_by: Callable[[int], None], lease_s: float
) -> AsyncIterator[ClusterRecords]:
    """Wait until no other server is the coordinator, then take the lease and yield the records.

    `client` must be open. `standing_by(other)` is called while the server of member `other` is the
    coordinator. Leaving the block hands over immediately, unless the store has failed: then the others wait
    for the lease to expire. Raises `GatewayError`.
    """
    while True:
        current = await client.get(COORDINATOR)
        # our own number is left over from an earlier start
        if current is not None and int(current.value) != member:
            standing_by(int(current.value))
            await asyncio.sleep(lease_s / _POLLS_PER_LEASE)
            continue
        async with client.lease(lease_s) as lease:
            is_unchanged = Check(COORDINATOR, revision=0 if current is None else current.revision)
            claim = Put(COORDINATOR, b"%d" % member, lease.number)
            outcome = await client.change(Transaction((is_unchanged,), (claim,)))
            if not outcome.is_done:
                continue
            try:
                yield ClusterRecords(client, lease, outcome.revision)
            except (FleetError, OSError):  # a local error: another member may succeed
                await client.change(Revoke(lease.number))
                raise
            return
