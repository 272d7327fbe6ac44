"""The store as a cache uses it. Data moves in pieces, and an interrupted transfer resumes."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final, TypeVar

import msgspec

from gateway.cluster.cache.connection import StoreConnection, require_outcome
from gateway.cluster.client import RangeResult
from gateway.cluster.keyvalue.rejections import ErrorCause, build_error
from gateway.cluster.remote.link import Link, NoAnswer
from gateway.cluster.wire.caching import (
    PIECE_BYTES_MAX,
    Piece,
    PutUploaded,
    ReadPiece,
    Sync,
    Synced,
    WritePiece,
    digest_of,
)
from gateway.cluster.wire.commands import Close, Open, Operation, Outcome, Put
from gateway.cluster.wire.frames import ClientRequest, KeyValue
from gateway.core.clock import Clock
from gateway.core.encoding.decoding import DECODE_ERRORS

T = TypeVar("T")
PIECE_BYTES_MIN: Final = 8 << 10  # one second at 64 kbit/s
PIECE_NS: Final = 1_500_000_000  # the intended duration of a piece, for which other requests may have to wait
# Limit (Cluster): Interrupted downloads that a cache can resume.
# Beyond: The oldest one starts again.
INTERRUPTED_MAX: Final = 8


class PieceSize:
    """The number of bytes that one direction of the line carries in `PIECE_NS`."""

    def __init__(self) -> None:
        self.bytes = PIECE_BYTES_MIN

    def record(self, size: int, took_ns: int) -> None:
        """Adapt to a measured transfer. A small one shows only the round trip time, and is ignored."""
        if 2 * size >= PIECE_BYTES_MIN:
            self.bytes = max(
                PIECE_BYTES_MIN, min(size * PIECE_NS // max(1, took_ns), 4 * size, PIECE_BYTES_MAX)
            )


class _Download(msgspec.Struct):
    digest: bytes = b""
    data: bytes = b""
    revision: int = 0
    read_ns: int = 0


class RemoteStore:
    """Requests to the store. Each raises `NoAnswer` if the store is unreachable."""

    def __init__(
        self, connection: StoreConnection, clock: Clock, save_session: Callable[[int], Awaitable[None]]
    ) -> None:
        """`save_session` receives the number of each session before its first write."""
        # A session whose write got no response. It is closed first, or that write could follow later ones.
        self.open_session = 0
        self._save_session: Final = save_session
        self.connection: Final = connection
        self.upload: Final = PieceSize()
        self.download: Final = PieceSize()
        self._clock: Final = clock
        self._interrupted: Final[dict[tuple[bytes, bytes], _Download]] = {}
        self._synced_link: Link | None = None
        # A session is not used on a later connection: after a restore, its number may be another client's.
        self._session: tuple[Link, int] | None = None
        self._opening_session: Final = asyncio.Lock()
        self._serial = 0
        self._unanswered: Final[dict[int, None]] = {}  # serial numbers, in ascending order

    @property
    def is_following(self) -> bool:
        """Whether the connection of the last `sync` is still open."""
        return self._synced_link is not None and not self._synced_link.is_lost

    async def sync(self, request: Sync) -> tuple[Synced, int]:
        """Return the response, and a monotonic time that is not after the store was read."""

        async def attempt(link: Link) -> tuple[Synced, int]:
            sent_ns = self._clock.monotonic_ns()
            sized = msgspec.structs.replace(request, bytes_max=self.download.bytes)
            response = await self._ask(link, sized, Synced)
            self._synced_link = link if response.position else None
            return response, min(sent_ns + response.waited_ns, self._clock.monotonic_ns())

        return await self.connection.call(attempt)

    async def read(self, first: bytes, end: bytes = b"") -> tuple[RangeResult, int]:
        """Read a key or a range at one revision. Also return a time as `sync` does."""
        download = self._interrupted.pop((first, end), None) or _Download()

        async def attempt(link: Link) -> tuple[RangeResult, int]:
            while True:
                sent_ns = self._clock.monotonic_ns()
                request = ReadPiece(first, end, self.download.bytes, download.digest, len(download.data))
                piece = await self._ask(link, request, Piece)
                download.digest, download.data = piece.digest, download.data[: piece.offset] + piece.data
                if piece.revision is not None:
                    download.revision, download.read_ns = piece.revision, sent_ns
                if len(download.data) >= piece.size or not piece.data:
                    data, download.digest, download.data = download.data, b"", b""
                    entries, is_all = _decode(data, tuple[tuple[KeyValue, ...], bool])
                    return RangeResult(download.revision, entries, is_all), download.read_ns

        try:
            return await self.connection.call(attempt)
        finally:
            if download.data:
                self._interrupted[first, end] = download
                if len(self._interrupted) > INTERRUPTED_MAX:
                    del self._interrupted[next(iter(self._interrupted))]

    async def change(self, operation: Operation) -> tuple[int, int]:
        """Apply an operation at most once. Return the revision, and a time that is not after the change.

        Raises a `GatewayError` other than `NoAnswer` if it is rejected.
        """
        self._serial += 1
        serial, session, sent_ns = self._serial, 0, 0

        async def attempt(link: Link) -> Outcome:
            nonlocal session, sent_ns
            body: Operation | PutUploaded = operation
            if isinstance(body, Put) and len(body.value) > self.upload.bytes:
                body = PutUploaded(body.key, await self._upload(link, body.value))
            is_first_attempt = not session
            session = session or await self._session_of(link)
            sent_ns = sent_ns or self._clock.monotonic_ns()
            settled = next(iter(self._unanswered)) - 1
            reply = await link.ask(lambda id_: ClientRequest(id_, body, session, serial, settled))
            outcome = require_outcome(reply).outcome
            assert outcome is not None
            is_expired = outcome.error and ErrorCause.parse(outcome.error) is ErrorCause.UNKNOWN_SESSION
            if is_expired and is_first_attempt:
                session = 0
                raise NoAnswer(outcome.error, may_have_happened=False)
            return outcome

        self._unanswered[serial] = None
        try:
            outcome = await self.connection.call(attempt)
        except NoAnswer:
            self.open_session = session or self.open_session
            raise
        finally:
            del self._unanswered[serial]
        if outcome.error and ErrorCause.parse(outcome.error) is ErrorCause.UNKNOWN_SESSION:
            raise NoAnswer("the store has lost the session of this write")
        if outcome.error:
            raise build_error(outcome.error)
        return outcome.revision, sent_ns

    async def _session_of(self, link: Link) -> int:
        async with self._opening_session:
            if old := self.open_session:
                require_outcome(await link.ask(lambda id_: ClientRequest(id_, Close(old))))
                self.open_session, self._session = 0, None
            if self._session is None or self._session[0] is not link:
                outcome = require_outcome(await link.ask(lambda id_: ClientRequest(id_, Open()))).outcome
                assert outcome is not None
                await self._save_session(outcome.revision)
                self._session = link, outcome.revision
            return self._session[1]

    async def _upload(self, link: Link, value: bytes) -> bytes:
        digest = digest_of(value)
        offset = await self._ask(link, WritePiece(digest, 0, b""), int)
        while offset < len(value):
            data = value[offset : offset + self.upload.bytes]
            offset = await self._ask(link, WritePiece(digest, offset, data), int)
        return digest

    async def _ask(self, link: Link, request: Sync | ReadPiece | WritePiece, result_type: type[T]) -> T:
        sent_ns = self._clock.monotonic_ns()
        reply = await link.ask(lambda id_: ClientRequest(id_, request))
        if reply.outcome is None:  # the line may have become slower
            self.upload.bytes = self.download.bytes = PIECE_BYTES_MIN
        data = b"".join(entry.value for entry in require_outcome(reply).found)
        result = _decode(data, result_type)
        took_ns = self._clock.monotonic_ns() - sent_ns
        took_ns -= result.waited_ns if isinstance(result, Synced) else 0
        self.download.record(len(data), took_ns)
        self.upload.record(len(msgspec.msgpack.encode(request)), took_ns)
        return result


def _decode(data: bytes, result_type: type[T]) -> T:
    try:
        return msgspec.msgpack.decode(data, type=result_type)
    except DECODE_ERRORS as error:
        raise NoAnswer(f"cannot decode the member's response: {error}") from error
