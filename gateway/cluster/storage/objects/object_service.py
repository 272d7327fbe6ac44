"""The schema's `ObjectService`: upload and download objects of any size as streams of chunks."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Final, Protocol

from gateway.cluster.keyvalue.rejections import WriteDeniedError
from gateway.cluster.rule_guards import RuleGuards
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import CHUNK_BYTES, DIGEST_BYTES, Details, Manifest
from gateway.cluster.storage.entry_messages import build_entry, encode_key
from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.generated import object_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL, REASON_NOT_FOUND, REASON_UNAVAILABLE
from gateway.cluster.storage.new_rules import wait_for_guards
from gateway.cluster.storage.objects.commits import Commits
from gateway.cluster.storage.objects.needs import ChunkNeeds
from gateway.cluster.storage.objects.pending_chunks import PendingChunks
from gateway.cluster.storage.objects.receipts import ReceiptSigner
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.objects.running_hashes import RunningHashes
from gateway.cluster.storage.rpc.calls import Call
from gateway.cluster.storage.sessions import Sessions
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Put
from gateway.cluster.wire.files import PIECE_BYTES_MAX, FileReference
from gateway.core.clock import Clock

# Limit (Storage platform): Uploads and downloads in progress.
# Beyond: The call is rejected and can be retried.
STREAMS_MAX: Final = 64  # concurrent uploads and downloads; each uses a few megabytes of memory
IDLE_TIMEOUT_S: Final = 120.0  # an upload that is idle this long is ended; its receipts stay valid
_KEY_HEADER: Final = "object-key-bin"  # optional metadata of `PutChunks`: the key that will be committed
_COMMIT: Final = "edgegateway.v1.ObjectService/Commit"


class FileReader(Protocol):
    """A reader of the files uploaded with `gateway cluster put --file`."""

    async def read_file(self, reference: FileReference, offset: int, count: int, /) -> bytes:
        """Return up to `count` bytes from `offset`. Raises `NoAnswer` if no member has the file."""
        ...


class ObjectService:
    """The implementation of the gRPC service `ObjectService`."""

    descriptor: Final = messages.DESCRIPTOR.services_by_name["ObjectService"]

    def __init__(
        self,
        copy: StoreCopy,
        replicas: Replicas,
        commits: Commits,
        *,
        retention: Retention,
        signer: ReceiptSigner,
        hashes: RunningHashes,
        needs: ChunkNeeds,
        sessions: Sessions,
        files: FileReader,
        clock: Clock,
        evicted: DroppedCopies | None = None,
    ) -> None:
        self._evicted: Final = evicted
        self._copy: Final = copy
        self._replicas: Final = replicas
        self._commits: Final = commits
        self._retention: Final = retention
        self._signer: Final = signer
        self._hashes: Final = hashes
        self._needs: Final = needs
        self._sessions: Final = sessions
        self._files: Final = files
        self._clock: Final = clock
        self._pending: Final = PendingChunks(replicas)
        self._streams = 0
        self.guards: RuleGuards | None = None  # set if the site is connected to other sites
        # called with key and size of each download
        self.on_download: Callable[[bytes, int], None] | None = None

    async def PutChunks(  # noqa: N802
        self, requests: AsyncIterator[messages.PutChunksRequest], call: Call
    ) -> AsyncIterator[messages.PutChunksResponse]:
        """Store the uploaded chunks and yield a receipt for each."""
        await self._needs.wait_until_announced()
        if self.guards is not None:
            for header, key in call.context.invocation_metadata() or ():
                if header == _KEY_HEADER:
                    self.guards.writes.check_site(key if isinstance(key, bytes) else key.encode())
        with self._stream(), self._pending.upload(call.application.name) as upload:
            running = self._hashes.start(call.application.name)
            while (data := await _next_data(requests)) is not None:
                if not 0 < len(data) <= CHUNK_BYTES:
                    raise invalid("data", f"{len(data)} bytes", f"1 to {CHUNK_BYTES}")
                digest = await self._replicas.disk.reader.run(partial(running.add, data))
                with self._needs.holding(digest):
                    await self._pending.keep(upload, digest, data, quota_bytes=call.application.quota_bytes)
                now_s = self._clock.wall_ns() // 1_000_000_000
                receipt = self._signer.sign(call.application.name, digest, len(data), now_s=now_s)
                self._needs.promise(receipt)
                yield messages.PutChunksResponse(receipt=receipt)

    @contextmanager
    def _stream(self) -> Iterator[None]:
        if self._streams >= STREAMS_MAX:
            raise Failure(
                REASON_FULL,
                f"too many uploads and downloads in progress (the limit is {STREAMS_MAX}): try again later",
            )
        self._streams += 1
        try:
            yield
        finally:
            self._streams -= 1

    async def Commit(self, request: messages.CommitRequest, call: Call) -> messages.CommitResponse:  # noqa: N802
        """Create an object from uploaded chunks and return its entry."""
        await self._needs.wait_until_announced()
        name = call.application.name
        identity = (
            await self._sessions.identity(request.identity, name) if request.HasField("identity") else None
        )
        key = encode_key(request.key, "key")
        await self._restore_if_evicted(key)
        if self.guards is not None:
            try:  # first, because the commit keeps the chunks for a day
                self.guards.writes.check_site(key)
            except WriteDeniedError:
                await self._pending.discard(name, [chunk.sha256 for chunk in request.chunks])
                raise
            await wait_for_guards(self.guards, self._copy, [Put(key, b"")])
        digests = [chunk.sha256 for chunk in request.chunks]
        with self._needs.holding(b"".join(digests)):
            try:
                item, details = await self._commits.commit(
                    request, call.application, identity, check_quota=partial(call.authorise, _COMMIT, request)
                )
            except (NoAnswer, asyncio.CancelledError):  # the write may still arrive; receipts stay promised
                self._needs.reserve(chunk.sha256 for chunk in request.chunks if not chunk.signature)
                raise
        self._needs.redeem(request.chunks)
        self._pending.mark_committed(name, digests)
        return messages.CommitResponse(entry=build_entry(request.key, item, details))

    async def Download(  # noqa: N802
        self, request: messages.DownloadRequest, _call: Call | None = None
    ) -> AsyncGenerator[messages.DownloadResponse, None]:
        """Yield an object's entry and then its content.

        Plain values and files can be downloaded in the same way.
        """
        await self._needs.wait_until_announced()
        with self._stream():
            address = request.address
            revision = address.revision if address.HasField("revision") else None
            item, details = await self._find(address.key, revision)
            entry = build_entry(address.key, item, details)
            if self._evicted is not None and revision is None:
                self._evicted.paused.mark([entry])
            size = entry.object.size if entry.HasField("object") else len(item.value)
            if not 0 <= request.offset <= size:
                raise invalid("offset", request.offset, f"0 to {size}, the size of {address.key}")
            if request.length < 0:
                raise invalid("length", request.length, "a number of bytes, or unset to read to the end")
            end = min(size, request.offset + request.length) if request.HasField("length") else size
            if self.on_download is not None:
                self.on_download(address.key.encode(), end - request.offset)
            with self._needs.holding(details.manifest.chunks if details and details.manifest else b""):
                yield messages.DownloadResponse(entry=entry)
                async for data in self._content(item, details, request.offset, end):
                    yield messages.DownloadResponse(data=data)

    def may_be_stale(self, first: bytes, end: bytes) -> bool:
        """Return whether a paused or restored copy has keys in this range."""
        return self._evicted is not None and bool(self._evicted.paused.rules().covering(first, end))

    async def _restore_if_evicted(self, key: bytes) -> None:
        if self._evicted is not None:
            await self._evicted.ensure_range(key)

    async def _find(self, name: str, revision: int | None) -> tuple[Item, Details | None]:
        """Return the item and details of a key at a revision, or the latest if `revision` is None.

        Versions are immutable, so a specific revision can be served from the local copy without a quorum.
        """
        key, copy = encode_key(name, "address.key"), self._copy
        for must_catch_up in (False, True) if revision is not None else (True,):
            if must_catch_up:
                await copy.catch_up()
            if self._evicted is not None and revision is None:
                await self._evicted.ensure_readable([key])
            else:
                await self._restore_if_evicted(key)
            item = copy.get(key)
            if item is not None and revision in {None, item.changed}:
                return item, copy.details(key, item)
            for older, details in self._retention.versions(key) if revision is not None else ():
                if older.changed == revision:
                    return older, details
        if revision is None:
            raise Failure(REASON_NOT_FOUND, f"key {name} not found", field="address.key", found=name)
        text = f"revision {revision} of {name} does not exist or is no longer retained"
        raise Failure(REASON_NOT_FOUND, text, field="address.revision", found=revision)

    async def _content(
        self, item: Item, details: Details | None, offset: int, end: int
    ) -> AsyncIterator[bytes]:
        if details is not None and details.manifest is not None:
            async for data in self._chunks(details.manifest, offset, end):
                yield data
            return
        file = FileReference.of(item.value) if details is None else None
        if file is None:
            if offset < end:
                yield item.value[offset:end]
            return
        while offset < end:
            data = await self._files.read_file(file, offset, min(PIECE_BYTES_MAX, end - offset))
            if not data:
                text = f"the content of this file ends after {offset} of {file.size} bytes"
                raise Failure(REASON_UNAVAILABLE, text, found=file.digest)
            offset += len(data)
            yield data

    async def _chunks(self, manifest: Manifest, offset: int, end: int) -> AsyncIterator[bytes]:
        while offset < end:
            number, skip = divmod(offset, CHUNK_BYTES)
            digest = manifest.chunks[number * DIGEST_BYTES : (number + 1) * DIGEST_BYTES]
            data = await self._replicas.read(digest)
            if data is None:
                self._replicas.has_failed_download = True
                text = f"chunk {number} of this object is not on any reachable member"
                raise Failure(REASON_UNAVAILABLE, text, found=digest.hex())
            part = data[skip : skip + end - offset]
            offset += len(part)
            yield part

    async def ListVersions(  # noqa: N802
        self, request: messages.ListVersionsRequest, _call: Call
    ) -> messages.ListVersionsResponse:
        """Return the current entry of a key, followed by its older versions."""
        name, key = request.key, encode_key(request.key, "key")
        await self._copy.catch_up()
        if self._evicted is not None:
            await self._evicted.ensure_readable([key])
        item = self._copy.get(key)
        if item is None:
            raise Failure(REASON_NOT_FOUND, f"key {name} not found", field="key", found=name)
        entries = [build_entry(name, item, self._copy.details(key, item))]
        entries += [build_entry(name, older, details) for older, details in self._retention.versions(key)]
        if self._evicted is not None:
            self._evicted.paused.mark(entries)
        return messages.ListVersionsResponse(entries=entries)


async def _next_data(requests: AsyncIterator[messages.PutChunksRequest]) -> bytes | None:
    """Return the data of the next chunk, or None at the end of the stream."""
    try:
        async with asyncio.timeout(IDLE_TIMEOUT_S):
            return (await anext(requests)).data
    except StopAsyncIteration:
        return None
    except TimeoutError:
        text = (
            f"no chunk received for {IDLE_TIMEOUT_S:g} s: resume within a day, using the receipts that "
            "you have"
        )
        raise Failure(REASON_UNAVAILABLE, text) from None
