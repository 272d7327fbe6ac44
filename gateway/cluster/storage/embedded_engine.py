"""The engine for the cluster's embedded store, accessed through the member in the local gateway."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Sequence
from pathlib import Path
from typing import Final

from gateway.aio.control_socket import address_of
from gateway.aio.pump import Pump
from gateway.cluster.client import ClusterClient, Gather
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.link import Link, greet
from gateway.cluster.peers import MemberAddress
from gateway.cluster.queries import FOUND_MAX
from gateway.cluster.storage.engine import (
    Found,
    NeedsChanged,
    NoAnswer,
    NoLease,
    SessionEnded,
    Update,
    WriteIdentity,
)
from gateway.cluster.storage.own_session import OwnSession
from gateway.cluster.wire.commands import Open, Operation, Outcome, Transaction
from gateway.cluster.wire.files import FileReference
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

PATIENCE_S: Final = 10.0  # long enough for a leader change, with a margin
GATHER_S: Final = 0.02  # maximum time that a write waits to be batched with others
_NOTHING: Final = Transaction((), ())
_LEASE_GONE: Final = "there is no lease"  # error texts of `gateway.cluster.store`
_SESSION_GONE: Final = "the session is not known"
_NEEDS_CHANGED: Final = "a key that this needs has changed"


class EmbeddedEngine:
    """An `Engine` for the embedded store. Call `close` when done."""

    def __init__(self, socket: Path, *, cluster: str, member: int, clock: Clock) -> None:
        """Initialise the engine. `socket` is the member's Unix socket for local programs."""
        self._clock: Final = clock
        self._cluster: Final = cluster
        self._socket: Final = socket
        self._client: Final = ClusterClient(
            cluster,
            {member: MemberAddress(str(socket), 0)},
            clock=clock,
            patience_s=PATIENCE_S,
            connect=self._connect,
        )
        self._own: Final = OwnSession(self.open_session, self._execute)

    async def _connect(self, _member: NodeId) -> Link | str:
        async def open_socket(new_pump: Callable[[], Pump]) -> None:
            with address_of(self._socket) as address:
                await asyncio.get_running_loop().create_unix_connection(new_pump, address)

        return await greet(Link(self._cluster, self._clock, gather_s=GATHER_S), open_socket)

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """As `Engine.look`."""
        return await self._client.look(first, end, limit=limit)

    async def confirm(self) -> int:
        """As `Engine.confirm`."""
        return (await self._client.look(b"\x00")).changed

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """As `Engine.change`."""
        if identity is None:
            return await self._own.change(operation)
        return await self._execute(operation, identity)

    async def _execute(self, operation: Operation, identity: WriteIdentity) -> Outcome:
        try:
            return await self._client.change_as(
                operation, identity.session, identity.serial, identity.settled
            )
        except GatewayError as error:
            if isinstance(error, NoAnswer):
                raise
            raise refusal_of(str(error)) from error

    async def change_each(
        self, changes: Sequence[tuple[Operation, WriteIdentity]]
    ) -> list[Outcome | GatewayError]:
        """As `ChangesTogether.change_each`."""
        results = await self._client.change_each_as(
            [
                (operation, identity.session, identity.serial, identity.settled)
                for operation, identity in changes
            ]
        )
        return [
            result if isinstance(result, Outcome | NoAnswer) else refusal_of(str(result))
            for result in results
        ]

    async def probe(self) -> None:
        """As `Engine.probe`."""
        await self._client.change_as(_NOTHING, 0, 0, 0)

    async def open_session(self) -> int:
        """As `Engine.open_session`."""
        return (await self._client.change_as(Open(), 0, 0, 0)).revision

    def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """As `Engine.watch`."""
        return self._client.watch(first, end, from_revision=from_revision, gather=gather)

    async def read_file(self, reference: FileReference, offset: int, count: int) -> bytes:
        """As `ClusterClient.read_file`."""
        return await self._client.read_file(reference, offset, count)

    async def keep_file(self, reference: FileReference, offset: int, data: bytes) -> int | None:
        """As `ClusterClient.keep_file`."""
        return await self._client.keep_file(reference, offset, data)

    async def close(self) -> None:
        """Close the connections to the member."""
        await self._client.close()


def refusal_of(text: str) -> GatewayError:
    """Return the exception that corresponds to an error text from the store."""
    if text.startswith(_LEASE_GONE):
        return NoLease(text)
    if text == _NEEDS_CHANGED:
        return NeedsChanged(text)
    return SessionEnded(text) if text.startswith(_SESSION_GONE) else GatewayError(text)
