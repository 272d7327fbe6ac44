"""What clients want and has not been carried out: a member's own commands, and requests of others."""

from __future__ import annotations

from collections import Counter, deque
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.keys import Keys, is_true, signed
from gateway.cluster.consensus.pbft.messages import Opinion, Request
from gateway.cluster.consensus.pbft.settings import Settings
from gateway.cluster.consensus.strategy import NodeId

RESERVE: Final = 100_000  # timestamps made durable at once, so that none is used again after a restart
_REQUEST_BYTES: Final = 128  # with its signature
_COMMAND_BYTES: Final = 8  # beside its own
Name: TypeAlias = tuple[int, int]
"""Of a request: its client and timestamp."""


class _Own(msgspec.Struct):
    reads: tuple[int, ...]
    sent_ns: int


class Requests:
    """Each under its name until it was executed."""

    def __init__(self, member: NodeId, reserved: int, settings: Settings, keys: Keys) -> None:
        """`reserved`: timestamps up to here may have been used."""
        self.reserved = reserved
        self.durable = -1  # as far as that is on disk
        self.pending: Final[dict[Name, Request]] = {}  # oldest first
        self._member: Final = member
        self._settings: Final = settings
        self._keys: Final = keys
        self._timestamp = reserved
        self._waiting: deque[bytes] = deque()
        self._reads: list[int] = []
        self._wants_checkpoint = False
        self._opinions: dict[NodeId, bool] = {}
        self._own: dict[int, _Own] = {}  # by timestamp
        self._counts: Counter[int] = Counter()  # of `pending`, by client
        self._bytes: Counter[int] = Counter()  # of their commands

    # Our own

    def propose(self, command: bytes) -> str:
        """Why a command is not taken; empty where it is."""
        if len(self._waiting) >= self._settings.waiting_max:
            return f"{self._settings.waiting_max} commands wait already"
        self._waiting.append(command)
        return ""

    def read(self, number: int) -> str:
        """A read is a request like others: whatever was answered before it stands before it."""
        if len(self._reads) >= self._settings.waiting_max:
            return f"{self._settings.waiting_max} reads wait already"
        self._reads.append(number)
        return ""

    def want_checkpoint(self) -> None:
        """With the next request."""
        self._wants_checkpoint = True

    def agree(self, node: NodeId, *, takes_part: bool) -> None:
        """Say with the next request that he should take part, or should not."""
        self._opinions[node] = takes_part

    def may_tell(self, request: Request) -> bool:
        """Our own timestamps would be used again after a restart, unless they are reserved durably."""
        return request.client != self._member or request.timestamp <= self.durable

    def make(self, now_ns: int) -> Request | None:
        """One for everything that came up; None while many are under way, or nothing did."""
        is_idle = not (self._waiting or self._reads or self._wants_checkpoint or self._opinions)
        if is_idle or len(self._own) >= self._settings.flight:
            return None
        commands: list[bytes] = []
        size = 0
        while self._waiting and (not commands or size + len(self._waiting[0]) <= self._settings.batch_bytes):
            commands.append(self._waiting.popleft())
            size += len(commands[-1])
        if not commands and (self._reads or self._opinions):
            commands.append(b"")  # nothing to do: it shows where we are
        if not commands:
            self._wants_checkpoint = False
        self._timestamp += 1
        if self._timestamp > self.reserved:
            self.reserved = self._timestamp + RESERVE
        opinions = tuple(Opinion(node, takes_part) for node, takes_part in self._opinions.items())
        self._opinions.clear()
        request = Request(self._member, self._timestamp, tuple(commands), opinions=opinions)
        request = signed(request, self._keys)
        self._own[self._timestamp] = _Own(tuple(self._reads), now_ns)
        self._reads.clear()
        self._put(request)
        return request

    def overdue(self, now_ns: int) -> list[Request]:
        """Our own that nobody carried out for long: now all should hear of them (section 4.1)."""
        patience_ns = self._settings.election_ns // 4
        late = [number for number, own in self._own.items() if now_ns >= own.sent_ns + patience_ns]
        for number in late:
            self._own[number].sent_ns = now_ns
        return [self.pending[self._member, number] for number in late]

    # Of everybody

    def take(self, request: Request, clients: Clients) -> bool:
        """Whether somebody's request is a new one that he signed."""
        name = (request.client, request.timestamp)
        if name in self.pending or clients.is_done(*name) or clients.is_gone(request.client):
            return False
        settings, size = self._settings, size_of(request)
        if (
            self._counts[request.client] >= settings.requests_max
            or size > settings.request_bytes
            or self._bytes[request.client] + size > settings.client_bytes
            or not self.is_signed(request)
        ):
            return False
        self._put(request)
        return True

    def is_signed(self, request: Request) -> bool:
        """Whether its client made it."""
        if self.pending.get((request.client, request.timestamp)) == request:
            return True
        return is_true(request, request.client, self._keys)

    def _put(self, request: Request) -> None:
        self.pending[request.client, request.timestamp] = request
        self._counts[request.client] += 1
        self._bytes[request.client] += size_of(request)

    def executed(self, client: int, timestamp: int) -> tuple[int, ...]:
        """It is done. The reads that waited for it."""
        request = self.pending.pop((client, timestamp), None)
        if request is not None:
            self._counts[client] -= 1
            self._bytes[client] -= size_of(request)
        own = self._own.pop(timestamp, None) if client == self._member else None
        return () if own is None else own.reads

    def skip(self, clients: Clients) -> tuple[int, ...]:
        """A snapshot came: what it has done waits no more. The reads that waited for it."""
        done = [name for name in self.pending if clients.is_done(*name)]
        return tuple(read for name in done for read in self.executed(*name))


def size_of(request: Request) -> int:
    """About what it takes as it travels, and never less."""
    return _REQUEST_BYTES + sum(len(command) + _COMMAND_BYTES for command in request.commands)
