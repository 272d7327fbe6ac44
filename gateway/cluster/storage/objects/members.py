"""Clients for the other members' storage processes: their addresses and the chunks that they hold."""

from __future__ import annotations

import asyncio
import hmac
import logging
import zlib
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final

import grpc
import msgspec

from gateway.aio.grpc_channel import open_grpc_channel
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import LEAVING, MEMBERS
from gateway.cluster.storage.objects.chunk_files import digest_of
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.cluster.wire.commands import Check
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError, StorageFull
from gateway.core.timing.backoff import BasicBackoff

_log = logging.getLogger("gateway.storage")

SERVICE: Final = "edgegateway.members.v1.Chunks"  # internal to a site's members, so it is not in the schema
PROOF: Final = "edge-gateway-member-bin"
REQUEST_TIMEOUT_S: Final = 10.0  # timeout of one chunk request
RETRY_DELAY_S: Final = 5.0  # initial delay before retrying an unresponsive member; doubles each time
RETRY_DELAY_S_MAX: Final = 60.0  # maximum retry delay
MEMBER_GRACE_S: Final = 3600.0  # the chunks of a member that is unreachable for longer are copied elsewhere
LEAVING_S: Final = 120.0  # lifetime of a `LEAVING` mark, so that an abandoned removal has no lasting effect
JOINING_S: Final = 5.0  # time for a new member to have both a record and a place in the membership
_OPTIONS: Final = (
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.keepalive_time_ms", 20_000),  # a machine that loses power does not close its connections
    ("grpc.keepalive_timeout_ms", 5_000),
)
DIGESTS_MAX: Final = 16_384  # maximum number of digests in one request


class MemberRecord(msgspec.Struct, frozen=True):
    """The address and TLS settings of a member's storage process."""

    address: str  # host:port
    certificate: str = ""  # PEM of the CA that signed the member's certificate; empty without TLS
    name: str = ""  # the name that the certificate was issued for


class MemberUnavailableError(GatewayError):
    """Another member did not respond or rejected the request."""


class ChunkHolder:
    """A client for the chunks on another member: the remote counterpart of `ChunkFiles`."""

    def __init__(self, name: str, record: MemberRecord, *, key: SharedKey, clock: Clock) -> None:
        """Create the client. `key` is the secret with which members authenticate each other."""
        self.name: Final = name
        self.record: Final = record
        self._key: Final = key
        self._clock: Final = clock
        self._away_until_ns = 0
        self._responded_ns = 0  # when the latest successful request began
        self._backoff: Final = BasicBackoff(first_s=RETRY_DELAY_S, limit_s=RETRY_DELAY_S_MAX)
        self.away_since_ns = 0  # 0 while the member responds
        self.epoch = b""  # its `ChunkDisk.epoch` at the last ping; empty before the first
        if record.certificate:
            credentials = grpc.ssl_channel_credentials(record.certificate.encode())
            options = (*_OPTIONS, ("grpc.ssl_target_name_override", record.name))
            self._channel = open_grpc_channel(record.address, credentials, options)
        else:
            self._channel = open_grpc_channel(record.address, None, _OPTIONS)

    @property
    def is_away(self) -> bool:
        """Whether a request to the member failed recently and the retry delay has not yet elapsed."""
        return self._clock.monotonic_ns() < self._away_until_ns

    async def keep(self, digest: bytes, data: bytes) -> None:
        """Store a chunk on the member's disk. Raises `MemberUnavailableError` or `StorageFull`."""
        await self._request("Keep", digest, data)

    async def discard(self, digest: bytes) -> None:
        """Undo a `keep`, like `ChunkDisk.discard`. Raises `MemberUnavailableError`."""
        await self._request("Discard", digest_of(digest), digest)

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk, or None if the member has no intact copy. Raises `MemberUnavailableError`."""
        data = await self._request("Read", digest_of(digest), digest)
        return data if digest_of(data) == digest else None

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return the digests of those chunks that the member has, and protect them from removal for a day.

        Raises `MemberUnavailableError`.
        """
        return await self._query_presence("Claim", digests)

    async def has(self, digests: Sequence[bytes]) -> set[bytes]:
        """Return the digests of those chunks that the member has. Raises `MemberUnavailableError`."""
        return await self._query_presence("Has", digests)

    async def needs(self, digests: Sequence[bytes]) -> set[bytes] | None:
        """Return those chunks that the member's process needs, or None if it does not say."""
        needed: set[bytes] = set()
        for at in range(0, len(digests), DIGESTS_MAX):
            batch = digests[at : at + DIGESTS_MAX]
            request = b"".join(batch)
            try:
                flags = await self._request("Needs", digest_of(request), request)
            except (MemberUnavailableError, StorageFull):
                return None
            needed.update(digest for digest, is_needed in zip(batch, flags, strict=True) if is_needed)
        return needed

    async def ping(self) -> None:
        """Check whether the member responds, and update `away_since_ns` and `epoch`."""
        with suppress(MemberUnavailableError):
            self.epoch = await self._request("Has", digest_of(b""), b"")

    async def _query_presence(self, method: str, digests: Sequence[bytes]) -> set[bytes]:
        present: set[bytes] = set()
        for at in range(0, len(digests), DIGESTS_MAX):
            batch = digests[at : at + DIGESTS_MAX]
            request = b"".join(batch)
            flags = await self._request(method, digest_of(request), request)
            present.update(digest for digest, is_present in zip(batch, flags, strict=False) if is_present)
        return present

    async def _request(self, method: str, digest: bytes, request: bytes) -> bytes:
        call = self._channel.unary_unary(f"/{SERVICE}/{method}", None, None)
        metadata = ((PROOF, proof(self._key.value, method, digest)),)
        began_ns = self._clock.monotonic_ns()
        try:
            response: bytes = await call(request, metadata=metadata, timeout=REQUEST_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED:
                raise StorageFull(f"member {self.name}: {error.details()}") from None
            # A request from before a restart can time out long after the member has returned.
            if began_ns >= self._responded_ns:
                self._record_failure(error.details())
            raise MemberUnavailableError(
                f"member {self.name}: {error.details() or error.code().name}"
            ) from None
        self._responded_ns = max(self._responded_ns, began_ns)
        if self.away_since_ns:
            self.away_since_ns = self._away_until_ns = 0
            self._backoff.reset()
            _log.info("member available for chunk storage again", extra={"member": self.name})
        return response

    def _record_failure(self, reason: str | None) -> None:
        now_ns = self._clock.monotonic_ns()
        if not self.away_since_ns:
            self.away_since_ns = now_ns
            _log.warning(
                "member unavailable for chunk storage", extra={"member": self.name, "reason": reason}
            )
        self._away_until_ns = now_ns + int(self._backoff.wait_s() * 1e9)

    async def close(self) -> None:
        """Close the connection."""
        await self._channel.close(None)


class Members:
    """The cluster's other members that store chunks.

    The cluster decides who is a member. The records in the store only supply the addresses.
    """

    def __init__(self, own: str, copy: StoreCopy, *, key: SharedKey, clock: Clock) -> None:
        """Create the registry. `own` is this member's name."""
        self.own: Final = own
        self._own_key: Final = MEMBERS + own.encode()
        self._copy: Final = copy
        self._key: Final = key
        self._clock: Final = clock
        # store key -> (revision of the record, client)
        self._holders: dict[bytes, tuple[int, ChunkHolder]] = {}
        self._closing: list[ChunkHolder] = []
        self._names: frozenset[str] = frozenset()  # empty if the gateway is too old to send the members
        self._changed_ns = 0  # when the membership last changed
        self._first_seen_ns: Final[dict[str, int]] = {}  # of members that had only one of the two
        self._marks: dict[tuple[bytes, int], int] = {}  # when each revision of a mark was first seen

    def follow(self, names: Collection[str]) -> None:
        """Set the names of the cluster's current members."""
        if self._names and self._names != frozenset(names):
            self._changed_ns = self._clock.monotonic_ns()
        self._names = frozenset(names)

    def includes(self, name: str) -> bool:
        """Return whether a gateway is a member of the cluster."""
        return name in self._names or not self._names

    @property
    def is_member(self) -> bool:
        """Whether this gateway is a member. Otherwise its copies do not count, and it deletes none."""
        return self.includes(self.own)

    def responding(self) -> list[ChunkHolder]:
        """Return the other members whose last request succeeded."""
        return [member for member in self.others() if not member.away_since_ns]

    def available(self) -> frozenset[str]:
        """Return the names of the members whose copies can be read, including this one."""
        return frozenset(filter(self.includes, (self.own, *(member.name for member in self.responding()))))

    def possible_holders(self) -> frozenset[str]:
        """Return the other members, except those that have been unreachable for `MEMBER_GRACE_S`.

        A new member's record and the gateway's report of it arrive in any order. Either is enough at first.
        """
        now_ns = self._clock.monotonic_ns()
        since_ns = now_ns - int(MEMBER_GRACE_S * NS_PER_S)
        names = {member.name for member in self.others() if not 0 < member.away_since_ns <= since_ns}
        recorded = {key[len(MEMBERS) :].decode() for key, _ in self._copy.range(MEMBERS, MEMBERS + b"\xff")}
        for name in recorded ^ self._names if self._names else ():
            if now_ns - self._first_seen_ns.setdefault(name, now_ns) < JOINING_S * NS_PER_S:
                names.add(name)
        return frozenset(names - {self.own})

    def expected_back(self) -> list[ChunkHolder]:
        """Return the unreachable members whose copies are not replaced yet.

        The wait ends after `MEMBER_GRACE_S`, or when the membership changes.
        """
        since_ns = max(self._changed_ns, self._clock.monotonic_ns() - int(MEMBER_GRACE_S * NS_PER_S))
        return [member for member in self.others() if member.away_since_ns > since_ns]

    def leaving(self) -> frozenset[str]:
        """Return the names of the members that are about to be removed."""
        marks = self._mark_ages().items()
        return frozenset(key[len(LEAVING) :].decode() for (key, _), age_s in marks if age_s <= LEAVING_S)

    def staying_conditions(self) -> list[Check]:
        """Return conditions for the store that hold until one more member is marked as leaving."""
        names = {self.own, *(member.name for member in self.others())} - self.leaving()
        marks = {(key := LEAVING + name.encode()): self._copy.get(key) for name in sorted(names)}
        return [Check(key, revision=0 if mark is None else mark.changed) for key, mark in marks.items()]

    def expired_marks(self) -> list[tuple[bytes, int]]:
        """Return the key and revision of each `LEAVING` mark that no longer applies."""
        return [mark for mark, age_s in self._mark_ages().items() if age_s > LEAVING_S]

    def _mark_ages(self) -> dict[tuple[bytes, int], float]:
        now_ns = self._clock.monotonic_ns()
        marks = [(key, item.changed) for key, item in self._copy.range(LEAVING, LEAVING + b"\xff")]
        self._marks = {mark: self._marks.get(mark, now_ns) for mark in marks}
        return {mark: (now_ns - seen_ns) / NS_PER_S for mark, seen_ns in self._marks.items()}

    async def ping_all(self) -> None:
        """Check which members respond."""
        await asyncio.gather(*[member.ping() for member in self.others()])

    def others(self) -> list[ChunkHolder]:
        """Return all other members, whether they are reachable or not."""
        records = {
            key: item
            for key, item in self._copy.range(MEMBERS, MEMBERS + b"\xff")
            if key != self._own_key and self.includes(key[len(MEMBERS) :].decode())
        }
        for key, (revision, holder) in list(self._holders.items()):
            if key not in records or records[key].changed != revision:
                self._closing.append(holder)
                del self._holders[key]
        for key in sorted(records.keys() - self._holders.keys()):
            record = msgspec.msgpack.decode(records[key].value, type=MemberRecord)
            name = key[len(MEMBERS) :].decode()
            holder = ChunkHolder(name, record, key=self._key, clock=self._clock)
            self._holders[key] = records[key].changed, holder
        return [holder for _, holder in self._holders.values()]

    def rank_for_chunk(self, digest: bytes) -> list[ChunkHolder]:
        """Return the reachable members in an order that depends on the chunk, so that all
        disks fill evenly.
        """
        reachable = [holder for holder in self.others() if not holder.is_away]
        return sorted(reachable, key=lambda holder: rank(digest, holder.name))

    async def close(self) -> None:
        """Close all connections."""
        for holder in [*self._closing, *(holder for _, holder in self._holders.values())]:
            await holder.close()


def rank(digest: bytes, name: str) -> int:
    """Return a member's rank for a chunk.

    The lowest ranks hold the chunk, and all members compute the same ranks.
    """
    return zlib.crc32(digest + name.encode())


def proof(key: bytes, method: str, digest: bytes) -> bytes:
    """Return the HMAC that proves that a member sent this exact request.

    `digest` is the request's SHA-256.
    """
    return hmac.digest(key, method.encode() + digest, "sha256")
