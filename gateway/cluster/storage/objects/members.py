"""The storage processes of the other members: where they are, and what they keep for us."""

from __future__ import annotations

import hmac
import logging
import zlib
from collections.abc import Sequence
from typing import Final

import grpc
import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import MEMBERS
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.core.backoff import PlainBackoff
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageFull

_log = logging.getLogger("gateway.storage")

SERVICE: Final = "edgegateway.members.v1.Chunks"  # between members of one site alone, so not in the schema
PROOF: Final = "edge-gateway-member-bin"
ANSWER_S: Final = 10.0  # for a chunk
AWAY_S: Final = 5.0  # until a member that did not answer is asked again: twice as long each time …
AWAY_S_MAX: Final = 60.0  # … up to this
_OPTIONS: Final = (
    ("grpc.max_reconnect_backoff_ms", 5_000),
    ("grpc.keepalive_time_ms", 20_000),  # a machine without power closes no connection
    ("grpc.keepalive_timeout_ms", 5_000),
)
DIGESTS_MAX: Final = 16_384  # in one claim


class MemberRecord(msgspec.Struct, frozen=True):
    """Where a member's process is reached."""

    address: str  # host:port
    certificate: str = ""  # PEM of whom its certificate is signed by; empty: without TLS
    name: str = ""  # for which the certificate is


class MemberAway(GatewayError):
    """A member does not answer, or refuses."""


class ChunkHolder:
    """Another member, as `ChunkFiles` are here."""

    def __init__(self, name: str, record: MemberRecord, *, key: SharedKey, clock: Clock) -> None:
        """`key`: by which members know each other."""
        self.name: Final = name
        self.record: Final = record
        self._key: Final = key
        self._clock: Final = clock
        self._away_until_ns = 0
        self._backoff: Final = PlainBackoff(first_s=AWAY_S, limit_s=AWAY_S_MAX)
        self.away_since_ns = 0  # 0: it answers
        if record.certificate:
            credentials = grpc.ssl_channel_credentials(record.certificate.encode())
            options = (*_OPTIONS, ("grpc.ssl_target_name_override", record.name))
            self._channel = grpc.aio.secure_channel(record.address, credentials, options=options)
        else:
            self._channel = grpc.aio.insecure_channel(record.address, options=_OPTIONS)

    @property
    def is_away(self) -> bool:
        """Whether it did not answer a moment ago."""
        return self._clock.monotonic_ns() < self._away_until_ns

    async def keep(self, digest: bytes, data: bytes) -> None:
        """Have a chunk on its disk. Raises `MemberAway`, `StorageFull`."""
        await self._ask("Keep", digest, data)

    async def discard(self, digest: bytes) -> None:
        """As `ChunkDisk.discard`. Raises `MemberAway`."""
        await self._ask("Discard", digest_of(digest), digest)

    async def read(self, digest: bytes) -> bytes | None:
        """A good chunk, or None. Raises `MemberAway`."""
        data = await self._ask("Read", digest_of(digest), digest)
        return data if digest_of(data) == digest else None

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Which of these it has, and does not remove for a day. Raises `MemberAway`."""
        return await self._which("Claim", digests)

    async def has(self, digests: Sequence[bytes]) -> set[bytes]:
        """Which of these it has. Raises `MemberAway`."""
        return await self._which("Has", digests)

    async def greet(self) -> None:
        """Whether one that was away has come again. Raises `MemberAway`."""
        await self._ask("Has", digest_of(b""), b"")

    async def _which(self, method: str, digests: Sequence[bytes]) -> set[bytes]:
        found: set[bytes] = set()
        for at in range(0, len(digests), DIGESTS_MAX):
            some = digests[at : at + DIGESTS_MAX]
            request = b"".join(some)
            has = await self._ask(method, digest_of(request), request)
            found.update(digest for digest, is_there in zip(some, has, strict=False) if is_there)
        return found

    async def _ask(self, method: str, digest: bytes, request: bytes) -> bytes:
        call = self._channel.unary_unary(f"/{SERVICE}/{method}", None, None)
        metadata = ((PROOF, proof(self._key.value, method, digest)),)
        try:
            answer: bytes = await call(request, metadata=metadata, timeout=ANSWER_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED:
                raise StorageFull(f"member {self.name}: {error.details()}") from None
            if method == "Discard" and error.code() is grpc.StatusCode.UNIMPLEMENTED:
                return b""  # an older release: its sweep removes the chunk
            now_ns = self._clock.monotonic_ns()
            if not self.away_since_ns:
                self.away_since_ns = now_ns
                _log.warning(
                    "a member keeps no chunks", extra={"member": self.name, "reason": error.details()}
                )
            self._away_until_ns = now_ns + int(self._backoff.wait_s() * 1e9)
            raise MemberAway(f"member {self.name}: {error.details() or error.code().name}") from None
        if self.away_since_ns:
            self.away_since_ns = 0
            self._backoff.reset()
            _log.info("a member keeps chunks again", extra={"member": self.name})
        return answer

    async def close(self) -> None:
        """Its connection."""
        await self._channel.close(None)


class Members:
    """All others of the site, as the store names them."""

    def __init__(self, own: str, copy: StoreCopy, *, key: SharedKey, clock: Clock) -> None:
        """`own`: this member's name."""
        self.own: Final = own
        self._key_of_own: Final = MEMBERS + own.encode()
        self._copy: Final = copy
        self._key: Final = key
        self._clock: Final = clock
        self._holders: dict[bytes, tuple[int, ChunkHolder]] = {}  # by key, with its revision
        self._closing: list[ChunkHolder] = []

    def others(self) -> list[ChunkHolder]:
        """Whether they answer or not."""
        there = {
            key: item for key, item in self._copy.range(MEMBERS, MEMBERS + b"\xff") if key != self._key_of_own
        }
        for key, (revision, holder) in list(self._holders.items()):
            if key not in there or there[key].changed != revision:
                self._closing.append(holder)
                del self._holders[key]
        for key in there.keys() - self._holders.keys():
            record = msgspec.msgpack.decode(there[key].value, type=MemberRecord)
            name = key[len(MEMBERS) :].decode()
            holder = ChunkHolder(name, record, key=self._key, clock=self._clock)
            self._holders[key] = there[key].changed, holder
        return [holder for _, holder in self._holders.values()]

    def ranked(self, digest: bytes) -> list[ChunkHolder]:
        """Those that answer, in another order for each chunk: so all disks fill alike."""
        there = [holder for holder in self.others() if not holder.is_away]
        return sorted(there, key=lambda holder: rank(digest, holder.name))

    async def close(self) -> None:
        """All connections."""
        for holder in [*self._closing, *(holder for _, holder in self._holders.values())]:
            await holder.close()


def rank(digest: bytes, name: str) -> int:
    """The lowest ones are the first to hold a chunk: the same for all members."""
    return zlib.crc32(digest + name.encode())


def proof(key: bytes, method: str, digest: bytes) -> bytes:
    """That a member asks exactly this. `digest`: SHA-256 of the request."""
    return hmac.digest(key, method.encode() + digest, "sha256")
