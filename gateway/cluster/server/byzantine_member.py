"""The parts of a member that are specific to PBFT, where members do not trust each other.

The member submits its own requests, applies batches of requests from many clients, and takes snapshots at the
same slots as the other members, so that they can be compared.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final, Protocol, TypeAlias, cast

import msgspec

from gateway.cluster.consensus.pbft.messages import Reply, Request, decode_batch
from gateway.cluster.consensus.pbft.messages import decode_request as decode_signed
from gateway.cluster.consensus.strategy import ByzantineStrategy, NodeId, Record, Replied, Strategy
from gateway.cluster.keyvalue.queries import look_up
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.parts import PART_BYTES, split_snapshot
from gateway.cluster.server.snapshots import encode_snapshot
from gateway.cluster.wire.commands import (
    Grant,
    Operation,
    Outcome,
    Renew,
    Revoke,
    decode_request,
    operation_error,
)
from gateway.cluster.wire.commands import Request as Ordered
from gateway.cluster.wire.frames import KeyValue, RangeRequest
from gateway.core.encoding.decoding import DECODE_ERRORS

WAITING_MAX: Final = 1_000  # limit on clients waiting for a signed reply
REPLY_TIMEOUT_NS: Final = 5_000_000_000  # timeout for a reply, after which the client retries

ReplyCallback: TypeAlias = Callable[[bytes | str], None]
ClientCommand: TypeAlias = Operation | RangeRequest
"""A command from a client that is not a member."""


class CommandResult(msgspec.Struct, frozen=True, array_like=True):
    """The result of a client's command, identical on all honest members."""

    outcome: Outcome
    found: tuple[KeyValue, ...] = ()


_ENCODER: Final = msgspec.msgpack.Encoder()
_COMMAND_DECODER: Final[msgspec.msgpack.Decoder[ClientCommand]] = msgspec.msgpack.Decoder(ClientCommand)


class FinishCallback(Protocol):
    """The callback that completes one of this member's own requests."""

    def __call__(self, number: int, outcome: Outcome, /) -> None:
        """Report the outcome of request `number`."""
        ...


def as_byzantine_strategy(strategy: Strategy) -> ByzantineStrategy | None:
    """Return the strategy if it is a `ByzantineStrategy`, otherwise None."""
    return cast("ByzantineStrategy", strategy) if hasattr(strategy, "is_vouched") else None


class ByzantineMember:
    """The PBFT extension of a `Member`."""

    def __init__(
        self, node: NodeId, strategy: ByzantineStrategy, finish: FinishCallback, part_bytes: int = PART_BYTES
    ) -> None:
        self._node: Final = node
        self._strategy: Final = strategy
        self._finish: Final = finish
        self._part_bytes: Final = part_bytes
        # (client, timestamp) → deadline and callback
        self._waiting: dict[tuple[int, int], tuple[int, ReplyCallback]] = {}
        self._checkpoints: list[Callable[[], None]] = []  # callbacks waiting for the next checkpoint

    # Entries

    def apply(self, entry: Record, store: Store) -> None:
        """Apply all requests in a slot. Invalid commands are ignored, identically on every member."""
        store.skip(entry.index)
        batch = decode_batch(entry.data)
        members = self._strategy.audit().members.voters
        for request in batch.requests:
            is_member = request.client in members
            result = CommandResult(Outcome(store.revision))
            for command in filter(None, request.commands):
                if is_member:
                    self._apply_member_command(entry.index, command, request, store, batch.time_ms)
                else:
                    result = _apply_client_command(entry.index, command, store, batch.time_ms)
            if not is_member:
                self._strategy.reply(request.client, request.timestamp, _ENCODER.encode(result))

    def _apply_member_command(
        self, index: int, command: bytes, signed_request: Request, store: Store, time_ms: int
    ) -> None:
        """Apply a command that a member submitted, for itself or for a client that trusts it."""
        try:
            request = decode_request(command)
        except DECODE_ERRORS:
            return
        problem = operation_error(request.operation)
        if problem:
            return  # an honest member rejects an invalid operation without submitting it
        outcome = _execute(index, request, store, time_ms)
        if signed_request.client == self._node:
            self._finish(request.id, outcome)

    # Checkpoints

    def checkpoint(self, index: int, store: Store, save: Callable[[bytes, Callable[[], None]], None]) -> None:
        """Save a snapshot of the current state, and announce its digest once it is durable."""
        data = encode_snapshot(self._strategy.snapshot_at(index), store.encode())
        digest = split_snapshot(data, self._part_bytes)[0].digest()
        waiting, self._checkpoints = self._checkpoints, []

        def saved() -> None:
            self._strategy.on_checkpointed(index, digest)
            for callback in waiting:
                callback()

        save(data, saved)

    def announce_snapshot(self, index: int, data: bytes) -> None:
        """Announce the digest of the snapshot loaded at startup, because other members may still be waiting
        for it.
        """
        self._strategy.on_checkpointed(index, split_snapshot(data, self._part_bytes)[0].digest())

    def want_checkpoint(self, callback: Callable[[], None]) -> None:
        """Request a checkpoint, and call `callback` once it is saved locally."""
        self._checkpoints.append(callback)
        self._strategy.want_checkpoint()

    # Clients

    def submit(self, data: bytes, replying: ReplyCallback, now_ns: int) -> None:
        """Submit a request signed by a client.

        `replying` is called once, with this member's signed reply or an error message.
        """
        request = decode_signed(data)
        if request is None or len(self._waiting) >= WAITING_MAX:
            replying(
                "invalid request"
                if request is None
                else f"too many waiting clients: the limit is {WAITING_MAX}"
            )
            return
        name = (request.client, request.timestamp)
        before = self._waiting.pop(name, None)
        if before is not None:
            before[1]("superseded by a retry")
        self._waiting[name] = (now_ns + REPLY_TIMEOUT_NS, replying)
        problem = self._strategy.submit(data)
        if problem:
            del self._waiting[name]
            replying(problem)

    def on_reply(self, event: Replied) -> None:
        """Send a signed reply to the client that is waiting for it."""
        reply = event.reply
        waiting = self._waiting.pop((reply.client, reply.timestamp), None)
        if waiting is not None:
            waiting[1](_ENCODER.encode(reply))

    def expire(self, now_ns: int) -> None:
        """Fail the requests whose deadline has passed."""
        for name in [name for name, (until_ns, _) in self._waiting.items() if now_ns >= until_ns]:
            self._waiting.pop(name)[1]("request timed out")


def signed_query(data: bytes) -> RangeRequest | None:
    """Return the query of a client's signed request, or None if its result is not that of a read."""
    request = decode_signed(data)
    commands = [] if request is None else list(filter(None, request.commands))
    try:
        command = _COMMAND_DECODER.decode(commands[-1]) if commands else None
    except DECODE_ERRORS:
        return None  # the client gets this error from `_apply_client_command`
    return command if isinstance(command, RangeRequest) else None


def result_revision(signed_reply: bytes) -> int:
    """Return the revision at which this member executed a client's request."""
    result = msgspec.msgpack.decode(signed_reply, type=Reply).result
    return msgspec.msgpack.decode(result, type=CommandResult).outcome.revision


def replay(entry: Record, store: Store, members: Collection[NodeId]) -> None:
    """Apply a slot from a log that is read offline, without replying to clients."""
    store.skip(entry.index)
    batch = decode_batch(entry.data)
    for request in batch.requests:
        for command in filter(None, request.commands):
            if request.client not in members:
                _apply_client_command(entry.index, command, store, batch.time_ms)
                continue
            with suppress(*DECODE_ERRORS):  # invalid commands are ignored, as when the slot was first applied
                member_request = decode_request(command)
                if not operation_error(member_request.operation):
                    _execute(entry.index, member_request, store, batch.time_ms)


def _execute(index: int, request: Ordered, store: Store, time_ms: int) -> Outcome:
    """Apply a request.

    Leases expire by the time that the members agree on, so no member can end another's lease early.
    """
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


def _apply_client_command(index: int, command: bytes, store: Store, time_ms: int) -> CommandResult:
    try:
        operation = _COMMAND_DECODER.decode(command)
    except DECODE_ERRORS as error:
        return CommandResult(Outcome(store.revision, is_done=False, error=f"that is no operation: {error}"))
    if isinstance(operation, RangeRequest):
        entries, is_all = look_up(store, operation, is_brief=True)
        return CommandResult(Outcome(store.revision, is_done=is_all, count=len(entries)), entries)
    problem = operation_error(operation)
    if problem:
        return CommandResult(Outcome(store.revision, is_done=False, error=problem))
    return CommandResult(_execute(index, Ordered(0, operation), store, time_ms))
