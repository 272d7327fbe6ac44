"""Commit an object from its chunk receipts: validate everything, then store it atomically at one revision."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine, NoAnswer, SessionEndedError, WriteIdentity
from gateway.cluster.storage.entries import CHUNK_BYTES, DETAILS, DIGEST_BYTES, Details, Manifest, object_line
from gateway.cluster.storage.entry_messages import content_type_of, encode_key, parse_labels
from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.generated.error_pb2 import REASON_CHANGED, REASON_NOT_FOUND
from gateway.cluster.storage.generated.object_service_pb2 import ChunkReceipt, CommitRequest
from gateway.cluster.storage.objects.receipts import ReceiptSigner
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention, fits
from gateway.cluster.storage.objects.running_hashes import RunningHashes
from gateway.cluster.storage.rpc.calls import Application, ProvisionalRejectionError
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Check, Put, Transaction
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

CHUNKS_MAX: Final = 16_384  # 16 GiB
_FOREVER_MS: Final = 1000 * 365 * 86_400_000
_NO_REVISION: Final = 1 << 62  # a revision that no key ever has
_encode: Final = msgspec.msgpack.Encoder().encode


class Commits:
    """Commits uploaded objects. `commit` is the only way to add an object to the store."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        replicas: Replicas,
        *,
        retention: Retention,
        signer: ReceiptSigner,
        hashes: RunningHashes,
        clock: Clock,
    ) -> None:
        self.engine = engine  # see `ObjectStorage.write_through`
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._retention: Final = retention
        self._signer: Final = signer
        self._hashes: Final = hashes
        self._clock: Final = clock

    async def commit(
        self,
        request: CommitRequest,
        application: Application,
        identity: WriteIdentity | None,
        *,
        check_quota: Callable[[], None],
    ) -> tuple[Item, Details]:
        """Store the object and return its entry. A retry gets the entry of its first attempt.

        Raises `Failure` and the exceptions of `Engine.change`.
        """
        key = encode_key(request.key, "key")
        details = self._details(request, application)
        self._check_sizes(request.chunks)
        await self._copy.catch_up()
        try:
            await self._check_receipts(request.chunks, application)
            before = self._copy.get(key)
            self._retention.supersede(key, before)  # reject a locked object early, before reading its chunks
            if request.HasField("if_revision") and request.if_revision != (before.changed if before else 0):
                # The chunks are not claimed, so a later upload can displace them.
                return await self._write(key, request, details, identity, only_as_retry=True)
            try:
                check_quota()
            except ProvisionalRejectionError as provisional:
                await provisional.recheck()
            staying = self._replicas.members.staying_conditions()
            await self._check_content(request, application)
            members = self._replicas.members
            # The others stop asking a removed member what it needs, so its claim must be fresh.
            is_outside = not members.is_member or members.own in members.leaving()
            if staying != (latest := members.staying_conditions()) or is_outside:
                staying = latest
                await self._claim(request.chunks)
            return await self._write(key, request, details, identity, staying=staying)
        except Failure as failure:
            if identity is None or failure.reason == REASON_CHANGED:  # the engine has seen the identity
                raise
            first = await self._first_attempt(key, details, identity)
            if first is None:
                raise
            return first

    async def _first_attempt(
        self, key: bytes, details: Details, identity: WriteIdentity
    ) -> tuple[Item, Details] | None:
        """Return what an earlier attempt with this identity stored, or None if there was none.

        That attempt may have set the lock, or used up the quota, that now causes the retry to be rejected.
        """
        assert details.manifest is not None
        if not any(
            (old.application, old.manifest) == (details.application, details.manifest)
            for _, old in self._retention.history(key)
        ):
            return None
        # The condition never holds, so this succeeds only as a retry. It names the key in order to take the
        # same route through the sites' rules as the first attempt.
        put = Put(key, object_line(details.manifest, details.content_type))
        try:
            outcome = await self.engine.change(
                Transaction((Check(key, revision=_NO_REVISION),), (put,)), identity
            )
        except (NoAnswer, SessionEndedError):
            raise
        except GatewayError:  # rejected, so it is not a retry; the caller reports the original reason
            return None
        return self._find_version(key, outcome.revision) if outcome.is_done else None

    def _find_version(self, key: bytes, revision: int) -> tuple[Item, Details] | None:
        return next(
            (version for version in self._retention.history(key) if version[0].changed == revision), None
        )

    # Validating the request

    def _details(self, request: CommitRequest, application: Application) -> Details:
        if len(request.sha256) != DIGEST_BYTES:
            raise invalid(
                "sha256", f"{len(request.sha256)} bytes", f"{DIGEST_BYTES}, the SHA-256 of the whole content"
            )
        if request.HasField("if_revision") and request.if_revision < 0:
            raise invalid("if_revision", request.if_revision, "a revision, or 0 if the key must not exist")
        now_ms = self._clock.wall_ns() // 1_000_000
        times: dict[str, int] = {}
        for name in ("keep_for", "lock_for"):
            times[name] = 0
            if request.HasField(name):
                duration = getattr(request, name)
                if not 0 < duration.ToMilliseconds() < _FOREVER_MS:
                    raise invalid(name, f"{duration.seconds} s", "a duration above 0 and below 1000 years")
                times[name] = now_ms + duration.ToMilliseconds()
        if 0 < times["keep_for"] < times["lock_for"]:
            raise invalid("keep_for", f"{request.keep_for.seconds} s", "at least as long as lock_for")
        size = sum(chunk.size for chunk in request.chunks)
        return Details(
            content_type=content_type_of(request.content_type, "content_type"),
            labels=parse_labels(request.labels, "labels"),
            written_ms=now_ms,
            application=application.name,
            manifest=Manifest(size, request.sha256, b"".join(chunk.sha256 for chunk in request.chunks)),
            delete_at_ms=times["keep_for"],
            locked_until_ms=times["lock_for"],
        )

    def _check_sizes(self, chunks: Sequence[ChunkReceipt]) -> None:
        if len(chunks) > CHUNKS_MAX:
            raise invalid("chunks", len(chunks), f"at most {CHUNKS_MAX}: {CHUNKS_MAX * CHUNK_BYTES} bytes")
        for number, chunk in enumerate(chunks):
            field = f"chunks[{number}]"
            if len(chunk.sha256) != DIGEST_BYTES:
                raise invalid(f"{field}.sha256", f"{len(chunk.sha256)} bytes", f"{DIGEST_BYTES}")
            is_last = number == len(chunks) - 1
            if not (0 < chunk.size <= CHUNK_BYTES if is_last else chunk.size == CHUNK_BYTES):
                expected = (
                    f"1 to {CHUNK_BYTES}" if is_last else f"{CHUNK_BYTES}: only the last chunk may be smaller"
                )
                raise invalid(f"{field}.size", chunk.size, expected)

    async def _check_receipts(self, chunks: Sequence[ChunkReceipt], application: Application) -> None:
        """Check that the application uploaded each chunk or may read an object that contains it.

        Knowing a chunk's hash must not be enough to gain access to it.
        """
        signer, now_s = self._signer, self._clock.wall_ns() // 1_000_000_000
        for number, chunk in enumerate(chunks):
            is_sent = signer.is_signed(application.name, chunk) and chunk.kept_until.seconds > now_s
            if not is_sent and not await self._may_read(chunk.sha256, application):
                raise invalid(
                    f"chunks[{number}]",
                    "an invalid or expired receipt" if chunk.signature else "no receipt",
                    "a receipt that this application got from PutChunks within the last day, or a chunk of "
                    "an object that it may read: upload the chunk again",
                )

    async def _may_read(self, digest: bytes, application: Application) -> bool:
        keys = await self._indexer.call(lambda index: index.keys_using_chunk(digest))
        return any(application.may_read(key) for key in keys)

    async def _check_content(self, request: CommitRequest, application: Application) -> None:
        """Check that all chunks are on enough disks and that their combined hash matches the request."""
        digests, size = (
            b"".join(chunk.sha256 for chunk in request.chunks),
            sum(chunk.size for chunk in request.chunks),
        )
        hashed_count, object_hash = self._hashes.find(application.name, digests, size)
        # checked before the chunks are claimed
        if hashed_count == len(request.chunks) and object_hash.digest() != request.sha256:
            raise _hash_mismatch_error(request, object_hash.digest())
        await self._claim(request.chunks)
        actual = await self._digest(request.chunks, object_hash, hashed_count, is_checked=False)
        if actual != request.sha256:  # a damaged chunk or a wrong request: read again, verifying each chunk
            actual = await self._digest(request.chunks, hashlib.sha256(), 0, is_checked=True)
        if actual != request.sha256:
            raise _hash_mismatch_error(request, actual)

    async def _claim(self, chunks: Sequence[ChunkReceipt]) -> None:
        missing = await self._replicas.claim([chunk.sha256 for chunk in chunks])
        for number, chunk in enumerate(chunks):
            if chunk.sha256 in missing:
                text = f"chunks[{number}]: this chunk is no longer on any reachable member: upload it again"
                raise Failure(REASON_NOT_FOUND, text, field=f"chunks[{number}]")

    async def _digest(
        self,
        chunks: Sequence[ChunkReceipt],
        object_hash: hashlib._Hash,
        hashed_count: int,
        *,
        is_checked: bool,
    ) -> bytes:
        """Return the SHA-256 of all the chunks.

        `object_hash` is the hash of the first `hashed_count` chunks.
        """
        for number, chunk in enumerate(chunks[hashed_count:], hashed_count):
            size = await self._replicas.hash_into(object_hash, chunk.sha256, is_checked=is_checked)
            if size != chunk.size and is_checked:
                raise invalid(f"chunks[{number}].size", chunk.size, f"{size}, the actual size of the chunk")
        return object_hash.digest()

    # Writing to the store

    async def _write(
        self,
        key: bytes,
        request: CommitRequest,
        details: Details,
        identity: WriteIdentity | None,
        *,
        staying: Sequence[Check] = (),
        only_as_retry: bool = False,
    ) -> tuple[Item, Details]:
        """Write the object to the store and return its entry.

        `staying` fails if a removal begins first, because its move would miss this object.
        With `only_as_retry`, store nothing, and succeed only if an earlier attempt with this identity did.
        """
        assert details.manifest is not None
        before = self._copy.get(key)
        revision = 0 if before is None else before.changed
        checks, operations = self._retention.supersede(key, before)
        checks += staying
        if only_as_retry or (request.HasField("if_revision") and request.if_revision != revision):
            checks.append(Check(key, revision=_NO_REVISION))  # the engine still recognises a retry
        line = object_line(details.manifest, details.content_type)
        puts = [Put(key, line), Put(DETAILS + key, _encode(details))]
        if details.locked_until_ms:
            operations = [
                operation for operation in operations if operation.key != self._retention.lock(key, 0).key
            ]
            puts.append(self._retention.lock(key, details.locked_until_ms))
        # write the old version first; it is ignored until the new object follows
        if not fits([*operations, *puts]):
            versions = [operation for operation in operations if isinstance(operation, Put)]
            await self.engine.change(Transaction(tuple(checks), tuple(versions)))
            operations = [operation for operation in operations if operation not in versions]
        outcome = await self.engine.change(Transaction(tuple(checks), (*operations, *puts)), identity)
        if not outcome.is_done:
            await self._copy.catch_up()
            item, latest = self._copy.get(key), self._replicas.members.staying_conditions()
            if item == before and any(check not in latest for check in staying):
                text = "nothing was stored, because the removal of a member began meanwhile: upload it again"
                raise Failure(REASON_NOT_FOUND, text)
            raise _changed_error(request, item)
        # so that a subsequent delete sees the object's lock
        await self._copy.wait_for_revision(outcome.revision)
        created = outcome.revision if before is None else before.created
        return self._find_version(key, outcome.revision) or (Item(line, created, outcome.revision), details)


def _hash_mismatch_error(request: CommitRequest, actual: bytes) -> Failure:
    return invalid(
        "sha256", request.sha256.hex(), f"{actual.hex()}, the SHA-256 of these chunks in this order"
    )


def _changed_error(request: CommitRequest, item: Item | None) -> Failure:
    current = "no such key" if item is None else f"revision {item.changed}"
    if request.HasField("if_revision"):
        expected = f"revision {request.if_revision}" if request.if_revision else "no such key"
        text = f"{request.key} has changed: found {current}, expected {expected}"
        return Failure(REASON_CHANGED, text, field="if_revision", found=current, expected=expected)
    return Failure(REASON_CHANGED, f"another client wrote {request.key} at the same time: retry the commit")
