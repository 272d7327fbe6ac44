"""Executes the requests of caches at a member. See `gateway.cluster.wire.caching`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.cluster.clients import REQUEST_TIMEOUT_NS
from gateway.cluster.incomplete_copies import incomplete_copy_error
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX, look_up
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.keyvalue.watchers import Watchers
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, UnknownOutcome
from gateway.cluster.subscriptions import Subscriptions
from gateway.cluster.wire.caching import (
    KEYS_END,
    PIECE_BYTES_MAX,
    Piece,
    PutUploaded,
    ReadPiece,
    Sync,
    WritePiece,
    digest_of,
)
from gateway.cluster.wire.changes import Follow
from gateway.cluster.wire.commands import VALUE_BYTES_MAX, Outcome, Put
from gateway.cluster.wire.frames import ClientRequest, KeyValue, RangeRequest, Reply
from gateway.core.clock import Clock

# Limit (Cluster): Unfinished transfers of values between a member and its caches.
# Beyond: The transfer that has been idle longest may have to start again.
TRANSFERS_BYTES_MAX: Final = 32 << 20
_TRANSFER_OVERHEAD_BYTES: Final = 4096  # also limits the number of transfers
_ReplyCallback = Callable[[Reply], None]


class CacheRequests:
    """The subscriptions and unfinished transfers of a member's caches. They outlive a connection."""

    def __init__(self, watchers: Watchers, clock: Clock, wake: Callable[[], None]) -> None:
        """`wake` makes the member execute its pending actions."""
        self._watchers: Final = watchers
        self._clock: Final = clock
        self._wake: Final = wake
        self._subscriptions: Final = Subscriptions()
        self._transfers: Final[dict[bytes, bytes]] = {}  # by digest, least recently used first

    def handle(self, member: Member, request: ClientRequest, reply: _ReplyCallback) -> ClientRequest | None:
        """Respond to a cache's request, or return the ordinary request to execute in its place."""
        body, id_ = request.what, request.id
        if isinstance(body, Sync):
            self._sync(member, id_, body, reply)
        elif isinstance(body, ReadPiece):
            if (data := self._transfers.pop(body.digest, None)) is not None:
                reply(_reply_with(id_, self._piece(body, data, body.digest, None)))
            else:  # the cache marks an incomplete copy, so this only requests its keys
                incomplete_copy_error(member, body.first, body.end, now_ns=self._clock.monotonic_ns())
                self._read(member, id_, reply, lambda: self._read_range(body, member.store))
        elif isinstance(body, WritePiece):
            data = self._transfers.pop(body.digest, b"")
            if body.offset == len(data) and len(data) + len(body.data) <= VALUE_BYTES_MAX:
                data += body.data
            self._keep(body.digest, data)
            reply(_reply_with(id_, len(data)))
        elif isinstance(body, PutUploaded):
            value = self._transfers.pop(body.digest, b"")
            if digest_of(value) == body.digest:
                self._keep(body.digest, value)  # for a retry
                return msgspec.structs.replace(request, what=Put(body.key, value))
            reply(Reply(id_, None, "this member does not have the uploaded value"))
        else:
            return request
        return None

    def _sync(self, member: Member, id_: int, request: Sync, reply: _ReplyCallback) -> None:
        received_ns, subscriptions = self._clock.monotonic_ns(), self._subscriptions

        def respond(watch_reply: Reply | None = None) -> None:
            if watch_reply is not None and watch_reply.outcome is None:
                reply(watch_reply)
                return
            now_ns = self._clock.monotonic_ns()
            waited_ns = now_ns - received_ns
            self._read(
                member,
                id_,
                reply,
                lambda: subscriptions.sync(request, member.store, now_ns, waited_ns=waited_ns),
            )

        subscription = subscriptions.receive(request)
        if subscription is None or not subscription.is_idle(request):
            respond()
        else:
            follow = Follow(b"\0", KEYS_END, subscription.revision)
            self._watchers.add(id_, follow, respond, member.store, received_ns, selects=subscription.selects)

    def _read(self, member: Member, id_: int, reply: _ReplyCallback, result: Callable[[], object]) -> None:
        """Reply with `result()` once the member's store includes every acknowledged write."""

        def respond(problem: Rejection | UnknownOutcome | None) -> None:
            reply(_reply_with(id_, result()) if problem is None else Reply(id_, None, problem.reason))

        now_ns = self._clock.monotonic_ns()
        member.read(respond, now_ns, until_ns=now_ns + REQUEST_TIMEOUT_NS)
        self._wake()

    def _read_range(self, request: ReadPiece, store: Store) -> Piece:
        query = RangeRequest(request.first, request.end, RESULT_KEYS_MAX)
        data = msgspec.msgpack.encode(look_up(store, query))
        return self._piece(request, data, digest_of(data), store.revision)

    def _piece(self, request: ReadPiece, data: bytes, digest: bytes, revision: int | None) -> Piece:
        offset = max(0, request.offset) if digest == request.digest else 0
        end = offset + max(1, min(request.bytes_max, PIECE_BYTES_MAX))
        if end < len(data):
            self._keep(digest, data)  # so that the transfer ends even if the keys keep changing
        return Piece(digest, len(data), offset, data[offset:end], revision)

    def _keep(self, digest: bytes, data: bytes) -> None:
        transfers = self._transfers
        transfers[digest] = data
        size = sum(len(key) + len(value) + _TRANSFER_OVERHEAD_BYTES for key, value in transfers.items())
        while size > TRANSFERS_BYTES_MAX:
            oldest = next(iter(transfers))
            size -= len(oldest) + len(transfers.pop(oldest)) + _TRANSFER_OVERHEAD_BYTES


def _reply_with(id_: int, result: object) -> Reply:
    return Reply(id_, Outcome(0), found=(KeyValue(b"", msgspec.msgpack.encode(result), 0),))
