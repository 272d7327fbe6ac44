"""Record of the client requests that were executed, and when. Part of the replicated state."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.membership import MembershipState
from gateway.cluster.consensus.pbft.messages import Batch, Request

TIMESTAMPS_KEPT: Final = 1024  # timestamps kept per client; older ones count as executed


class Client(msgspec.Struct, array_like=True):
    """Execution record of one client, which may have several requests in flight that arrive in any order."""

    floor: int = 0  # every request up to this timestamp was executed or never will be
    # a dict, because a set has no deterministic order
    above: dict[int, bool] = msgspec.field(default_factory=dict)
    last: tuple[int, bytes] = (0, b"")  # the latest reply, kept in case the client retries


class ClientTable(msgspec.Struct, array_like=True):
    """The client table and membership state, as stored in a snapshot."""

    time_ms: int = 0
    clients: dict[int, Client] = msgspec.field(default_factory=dict)
    roll: MembershipState = msgspec.field(default_factory=MembershipState)


class Clients:
    """Exactly-once semantics by timestamps (section 4.1)."""

    def __init__(self, data: bytes = b"") -> None:
        """Initialise the table from `data`, the result of `encode`."""
        self._table: Final = _DECODER.decode(data) if data else ClientTable()
        self.roll: Final = self._table.roll

    def is_done(self, client: int, timestamp: int) -> bool:
        """Return whether the request was executed, or is too old to be executed."""
        record = self._table.clients.get(client)
        return record is not None and (timestamp <= record.floor or timestamp in record.above)

    def is_removed(self, client: int) -> bool:
        """Return whether `client` is a member that has been removed."""
        return client in self.roll.gone

    def execute(self, batch: Batch) -> Batch:
        """Mark the batch as executed and return it without duplicate requests, with a monotonic time."""
        self._table.time_ms = max(self._table.time_ms, batch.time_ms)
        return Batch(self._table.time_ms, tuple(filter(self._is_first, batch.requests)))

    def _is_first(self, request: Request) -> bool:
        """Record `request` and return whether it is new.

        A request executes once, whatever the primary proposes.
        """
        if self.is_done(request.client, request.timestamp) or self.is_removed(request.client):
            return False
        record = self._table.clients.setdefault(request.client, Client())
        record.above[request.timestamp] = True
        if len(record.above) > TIMESTAMPS_KEPT:
            record.floor = min(record.above)
            del record.above[record.floor]
        return True

    def cache_reply(self, client: int, timestamp: int, result: bytes) -> None:
        """Cache the result of a request if it is the client's most recent one."""
        record = self._table.clients.setdefault(client, Client())
        if timestamp > record.last[0]:
            record.last = (timestamp, result)

    def cached_reply(self, client: int, timestamp: int) -> bytes | None:
        """Return the cached result of a request, or None if it is no longer cached."""
        record = self._table.clients.get(client)
        return record.last[1] if record is not None and record.last[0] == timestamp else None

    def encode(self) -> bytes:
        """Serialise the table for a snapshot.

        Members that executed the same requests produce the same bytes.
        """
        return msgspec.msgpack.encode(self._table)


class ExecutionProgress(msgspec.Struct):
    """A member's execution progress, which carries over across membership changes."""

    executed: int  # last executed slot
    clients: Clients


_DECODER: Final = msgspec.msgpack.Decoder(ClientTable)
