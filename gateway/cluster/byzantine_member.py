"""What a member does in its own way where members do not trust each other.

It asks for itself, applies what many clients asked for at once, whoever they are, and takes snapshots where
all do, so that they can be compared.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final, Protocol, TypeAlias, cast

import msgspec

from gateway.cluster.consensus.pbft.messages import Request, decode_batch
from gateway.cluster.consensus.pbft.messages import decode_request as decode_signed
from gateway.cluster.consensus.strategy import ByzantineStrategy, NodeId, Record, Replied, Strategy
from gateway.cluster.parts import PART_BYTES, cut
from gateway.cluster.queries import look_up
from gateway.cluster.snapshots import encode_snapshot
from gateway.cluster.store import Store
from gateway.cluster.wire.commands import (
    Grant,
    Operation,
    Outcome,
    Renew,
    Revoke,
    decode_request,
    problem_of,
)
from gateway.cluster.wire.commands import Request as Ordered
from gateway.cluster.wire.frames import Held, Look
from gateway.core.decoding import DECODE_ERRORS

WAITING_MAX: Final = 1_000  # clients that wait for a signed answer
REPLY_NS: Final = 5_000_000_000  # after which they do not any more, and ask again

Replying: TypeAlias = Callable[[bytes | str], None]
Wanted: TypeAlias = Operation | Look
"""A command of a client that is no member."""


class Told(msgspec.Struct, frozen=True, array_like=True):
    """What became of one: equal on all honest members."""

    outcome: Outcome
    found: tuple[Held, ...] = ()


_ENCODER: Final = msgspec.msgpack.Encoder()
_WANTED: Final[msgspec.msgpack.Decoder[Wanted]] = msgspec.msgpack.Decoder(Wanted)


class Finish(Protocol):
    """Whoever waits for an own request."""

    def __call__(self, number: int, outcome: Outcome, /) -> None:
        """Its outcome."""
        ...


def doubter(strategy: Strategy) -> ByzantineStrategy | None:
    """Where it is one."""
    return cast("ByzantineStrategy", strategy) if hasattr(strategy, "is_vouched") else None


class ByzantineMember:
    """Beside a `Member`."""

    def __init__(
        self, node: NodeId, strategy: ByzantineStrategy, finish: Finish, part_bytes: int = PART_BYTES
    ) -> None:
        self._node: Final = node
        self._strategy: Final = strategy
        self._finish: Final = finish
        self._part_bytes: Final = part_bytes
        self._waiting: dict[tuple[int, int], tuple[int, Replying]] = {}  # (client, timestamp) → until, who
        self._checkpoints: list[Callable[[], None]] = []  # who waits for the next one

    # Entries

    def apply(self, entry: Record, store: Store) -> None:
        """All of a slot. What is no operation changes nothing, on any member."""
        store.skip(entry.index)
        batch = decode_batch(entry.data)
        members = self._strategy.audit().members.voters
        for request in batch.requests:
            is_member = request.client in members
            told = Told(Outcome(store.revision))
            for command in filter(None, request.commands):
                if is_member:
                    self._apply_own(entry.index, command, request, store, batch.time_ms)
                else:
                    told = _apply_wanted(entry.index, command, store, batch.time_ms)
            if not is_member:
                self._strategy.reply(request.client, request.timestamp, _ENCODER.encode(told))

    def _apply_own(self, index: int, command: bytes, asked: Request, store: Store, time_ms: int) -> None:
        """What a member asked for, itself or for a client who trusts it."""
        try:
            request = decode_request(command)
        except DECODE_ERRORS:
            return
        problem = problem_of(request.operation)
        if problem:
            return  # an honest member has said so itself, and asks nobody
        outcome = _execute(index, request, store, time_ms)
        if asked.client == self._node:
            self._finish(request.id, outcome)

    # Checkpoints

    def checkpoint(self, index: int, store: Store, save: Callable[[bytes, Callable[[], None]], None]) -> None:
        """The state as it is now: durable first, then others hear what it is."""
        data = encode_snapshot(self._strategy.snapshot_at(index), store.encode())
        digest = cut(data, self._part_bytes)[0].digest()
        waiting, self._checkpoints = self._checkpoints, []

        def saved() -> None:
            self._strategy.checkpointed(index, digest)
            for then in waiting:
                then()

        save(data, saved)

    def recall(self, index: int, data: bytes) -> None:
        """A snapshot is found at a start: the others may still wait to hear of it."""
        self._strategy.checkpointed(index, cut(data, self._part_bytes)[0].digest())

    def want_checkpoint(self, then: Callable[[], None]) -> None:
        """`then`: once it is saved here."""
        self._checkpoints.append(then)
        self._strategy.want_checkpoint()

    # Clients

    def submit(self, data: bytes, replying: Replying, now_ns: int) -> None:
        """A request that a client signed; one answer, which this member signed, or why there is none."""
        request = decode_signed(data)
        if request is None or len(self._waiting) >= WAITING_MAX:
            replying("that is no request" if request is None else f"{WAITING_MAX} clients wait already")
            return
        name = (request.client, request.timestamp)
        before = self._waiting.pop(name, None)
        if before is not None:
            before[1]("asked again")
        self._waiting[name] = (now_ns + REPLY_NS, replying)
        problem = self._strategy.submit(data)
        if problem:
            del self._waiting[name]
            replying(problem)

    def replied(self, event: Replied) -> None:
        """What became of it."""
        reply = event.reply
        waiting = self._waiting.pop((reply.client, reply.timestamp), None)
        if waiting is not None:
            waiting[1](_ENCODER.encode(reply))

    def expire(self, now_ns: int) -> None:
        """Those whose time is over."""
        for name in [name for name, (until_ns, _) in self._waiting.items() if now_ns >= until_ns]:
            self._waiting.pop(name)[1]("no answer in time")


def replay(entry: Record, store: Store, members: Collection[NodeId]) -> None:
    """Apply a slot out of a log that nobody goes on with: no client waits for an answer."""
    store.skip(entry.index)
    batch = decode_batch(entry.data)
    for request in batch.requests:
        for command in filter(None, request.commands):
            if request.client not in members:
                _apply_wanted(entry.index, command, store, batch.time_ms)
                continue
            with suppress(*DECODE_ERRORS):  # as when it was applied: it changes nothing
                own = decode_request(command)
                if not problem_of(own.operation):
                    _execute(entry.index, own, store, batch.time_ms)


def _execute(index: int, request: Ordered, store: Store, time_ms: int) -> Outcome:
    """Leases run out by the time that members agree on: nobody can end one of another too soon."""
    operation, leases = request.operation, store.leases()
    if isinstance(operation, Revoke) and operation.renewals is not None:
        lease = leases.get(operation.lease)
        if lease is not None and time_ms < lease.until_ms:
            return Outcome(store.revision, is_done=False, error="it has not run out")
    outcome = store.apply(index, request)
    if isinstance(operation, Grant | Renew):
        lease = leases.get(operation.lease if isinstance(operation, Renew) else outcome.revision)
        if lease is not None:
            lease.until_ms = time_ms + lease.ttl_ms
    return outcome


def _apply_wanted(index: int, command: bytes, store: Store, time_ms: int) -> Told:
    try:
        wanted = _WANTED.decode(command)
    except DECODE_ERRORS as error:
        return Told(Outcome(store.revision, is_done=False, error=f"that is no operation: {error}"))
    if isinstance(wanted, Look):
        found, is_all = look_up(store, wanted, is_brief=True)
        return Told(Outcome(store.revision, is_done=is_all, count=len(found)), found)
    problem = problem_of(wanted)
    if problem:
        return Told(Outcome(store.revision, is_done=False, error=problem))
    return Told(_execute(index, Ordered(0, wanted), store, time_ms))
