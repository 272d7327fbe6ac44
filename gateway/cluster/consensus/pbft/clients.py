"""Which requests of which clients were carried out, and when: a part of the state, equal on every member."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.membership import MembershipState
from gateway.cluster.consensus.pbft.messages import Batch, Request

REMEMBERED: Final = 1024  # timestamps of a client; older ones count as carried out


class Client(msgspec.Struct, array_like=True):
    """A client may have several requests under way, which arrive in any order."""

    floor: int = 0  # everything up to here was carried out, or never will be
    above: dict[int, bool] = msgspec.field(default_factory=dict)  # a set would have no order to rely on
    last: tuple[int, bytes] = (0, b"")  # the newest answer: it may be asked for again


class Book(msgspec.Struct, array_like=True):
    """As a snapshot keeps it."""

    time_ms: int = 0
    clients: dict[int, Client] = msgspec.field(default_factory=dict)
    roll: MembershipState = msgspec.field(default_factory=MembershipState)


class Clients:
    """Exactly-once semantics by timestamps (section 4.1)."""

    def __init__(self, data: bytes = b"") -> None:
        """`data`: what `encode` gave."""
        self._book: Final = _DECODER.decode(data) if data else Book()
        self.roll: Final = self._book.roll

    def is_done(self, client: int, timestamp: int) -> bool:
        """Whether it was carried out, or is too old to ever be."""
        known = self._book.clients.get(client)
        return known is not None and (timestamp <= known.floor or timestamp in known.above)

    def is_gone(self, client: int) -> bool:
        """Whether he was a member, and has no say any more."""
        return client in self.roll.gone

    def execute(self, batch: Batch) -> Batch:
        """What of a batch counts, at a time that never goes back."""
        self._book.time_ms = max(self._book.time_ms, batch.time_ms)
        return Batch(self._book.time_ms, tuple(filter(self._is_first, batch.requests)))

    def _is_first(self, request: Request) -> bool:
        """A request is carried out once, whatever a primary proposes."""
        if self.is_done(request.client, request.timestamp) or self.is_gone(request.client):
            return False
        known = self._book.clients.setdefault(request.client, Client())
        known.above[request.timestamp] = True
        if len(known.above) > REMEMBERED:
            known.floor = min(known.above)
            del known.above[known.floor]
        return True

    def answer(self, client: int, timestamp: int, result: bytes) -> None:
        """What became of it."""
        known = self._book.clients.setdefault(client, Client())
        if timestamp > known.last[0]:
            known.last = (timestamp, result)

    def answer_to(self, client: int, timestamp: int) -> bytes | None:
        """As it was; None where that is forgotten."""
        known = self._book.clients.get(client)
        return known.last[1] if known is not None and known.last[0] == timestamp else None

    def encode(self) -> bytes:
        """For a snapshot. Members that carried out the same give the same bytes."""
        return msgspec.msgpack.encode(self._book)


class Reached(msgspec.Struct):
    """What a member has carried out, whoever the members are."""

    executed: int  # the last slot
    clients: Clients


_DECODER: Final = msgspec.msgpack.Decoder(Book)
