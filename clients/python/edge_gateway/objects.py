"""Upload and download of objects of any size, in chunks that resume after a lost connection."""

from __future__ import annotations

import asyncio
import hashlib
import io
import os
from collections.abc import AsyncGenerator, AsyncIterable, Iterable, Mapping
from contextlib import aclosing
from datetime import timedelta
from pathlib import Path
from typing import Any, BinaryIO, Final, Self, TypeAlias

import grpc

from edge_gateway.attempts import Attempts
from edge_gateway.calls import Calls
from edge_gateway.entries import Entry, Label, entry_of, labels_to
from edge_gateway.errors import EdgeGatewayError, Silent, Unknown, error_of
from edge_gateway.generated import object_service_pb2 as schema
from edge_gateway.generated.storage_service_pb2 import ReadManyRequest
from edge_gateway.limits import integer
from edge_gateway.liveness import waiting_for
from edge_gateway.watches import END, messages_of

CHUNK_BYTES: Final = 1 << 20
SILENCE_S: Final = 15.0  # timeout for the entry, which is the first message of a download
COMMIT_BYTES_PER_S: Final = 20e6  # a gateway may have to read the whole object again to commit it
_KEY_BYTES_MAX: Final = 1024

Source: TypeAlias = "str | os.PathLike[str] | bytes | BinaryIO | Iterable[bytes] | AsyncIterable[bytes]"
"""The content of an upload: a file path, bytes, an open file, or an iterable of chunks of any size."""


async def upload(
    calls: Calls,
    key: str,
    source: Source,
    *,
    labels: Mapping[str, Label],
    content_type: str,
    if_revision: int | None,
    keep_for: timedelta | None,
    lock_for: timedelta | None,
) -> Entry:
    """Upload an object in chunks and commit it (see `AsyncClient.upload`)."""
    request = schema.CommitRequest(key=key, labels=labels_to(labels, "labels"))
    if content_type:
        request.content_type = content_type
    if if_revision is not None:
        request.if_revision = integer(if_revision, "if_revision")
    for field, time in (("keep_for", keep_for), ("lock_for", lock_for)):
        if time is not None:
            getattr(request, field).FromTimedelta(time)
    if Attempts(calls.gateways, calls.timeout_s).needs_probe:
        # a small call fails over from a frozen gateway
        await calls.read("StorageService/ReadMany", ReadManyRequest())
    digest = hashlib.sha256()
    async with aclosing(_chunks_of(source)) as chunks:
        sender = _ChunkSender(calls, key)
        try:
            async for chunk in chunks:
                digest.update(chunk)
                request.chunks.append(await sender.send(chunk))
        finally:
            await sender.close()
    request.sha256 = digest.digest()
    work_s = sum(chunk.size for chunk in request.chunks) / COMMIT_BYTES_PER_S
    return entry_of((await calls.change("ObjectService/Commit", request, work_s=work_s)).entry)


class _ChunkSender:
    """Sends chunks one at a time. After a lost connection, only the unacknowledged chunk is resent."""

    def __init__(self, calls: Calls, key: str) -> None:
        name = key.encode()
        # Sending the key lets a site that may not store it reject the first chunk. An overlong key is
        # rejected at commit.
        self._metadata: Final = (("object-key-bin", name),) if len(name) <= _KEY_BYTES_MAX else ()
        self._attempts: Final = Attempts(calls.gateways, calls.timeout_s)
        self._stream: Any = None

    async def send(self, data: bytes) -> schema.ChunkReceipt:
        """Send a chunk, retrying as needed, and return its receipt."""
        self._attempts.succeeded(is_slow=True)  # the time spent reading the source does not count
        while True:
            if self._stream is None:
                gateway, metadata = await self._attempts.begin()
                self._gateway = gateway
                self._stream = gateway.call("ObjectService/PutChunks")(metadata=(*metadata, *self._metadata))
            try:
                return await self._exchange(data)
            except EdgeGatewayError as error:
                self._stream.cancel()
                self._stream = None
                await self._attempts.failed(error)

    async def _exchange(self, data: bytes) -> schema.ChunkReceipt:
        timeout_s = self._attempts.transfer_s()
        try:
            async with waiting_for(self._gateway, timeout_s):
                await self._stream.write(schema.PutChunksRequest(data=data))
                response = await self._stream.read()
                if response is END:
                    await self._stream  # raises the stream's error
                    raise Unknown("the gateway ended the upload")
                receipt: schema.ChunkReceipt = response.receipt
                return receipt
        except TimeoutError:
            raise Silent(f"a chunk was not confirmed within {timeout_s:.1f} s") from None
        except grpc.aio.AioRpcError as failed:
            raise error_of(failed) from None
        except asyncio.InvalidStateError:  # the stream has already ended
            raise Unknown("the gateway ended the upload") from None

    async def close(self) -> None:
        """Cancel the upload stream."""
        if self._stream is not None:
            self._stream.cancel()


async def _chunks_of(source: Source) -> AsyncGenerator[bytes, None]:
    """Yield the content of `source` in chunks of 1 MiB; the last one may be shorter."""
    if isinstance(source, bytes | bytearray | memoryview):
        for at in range(0, len(source), CHUNK_BYTES):
            yield bytes(source[at : at + CHUNK_BYTES])
        return
    if isinstance(source, str | os.PathLike):
        with await asyncio.to_thread(open, source, "rb") as file:
            async with aclosing(_chunks_of(file)) as chunks:
                async for chunk in chunks:
                    yield chunk
        return
    buffer = bytearray()
    async with aclosing(_parts_of(source)) as parts:
        async for part in parts:
            buffer += part
            while len(buffer) >= CHUNK_BYTES:
                yield bytes(buffer[:CHUNK_BYTES])
                del buffer[:CHUNK_BYTES]
    if buffer:
        yield bytes(buffer)


async def _parts_of(source: Any) -> AsyncGenerator[bytes, None]:
    if hasattr(source, "read"):
        while part := await asyncio.to_thread(source.read, CHUNK_BYTES):
            if isinstance(part, str):
                raise TypeError('found a file opened as text, expected one opened with "rb"')
            yield part
    elif hasattr(source, "__aiter__"):
        async for part in source:
            yield part
    else:
        for part in source:
            yield part


async def contents(
    calls: Calls, key: str, *, revision: int | None = None, offset: int = 0, length: int | None = None
) -> AsyncGenerator[Any, None]:
    """Yield an object's `Entry`, then its bytes in order.

    After a lost connection, the same version is resumed.
    """
    request = schema.DownloadRequest(offset=offset)
    request.address.key = key
    if revision is not None:
        request.address.revision = integer(revision, "address.revision")
    if length is not None:
        request.length = length
    attempts, has_entry = Attempts(calls.gateways, calls.timeout_s), False

    def next_timeout_s() -> float:
        return attempts.transfer_s() if has_entry else attempts.patience_s(SILENCE_S)

    while True:
        gateway, metadata = await attempts.begin()
        try:
            stream = messages_of(
                gateway,
                "ObjectService/Download",
                request,
                metadata,
                next_timeout_s=next_timeout_s,
            )
            async with aclosing(stream) as parts:
                async for part in parts:
                    if part.HasField("data"):
                        request.offset += len(part.data)
                        if length is not None:
                            request.length -= len(part.data)
                        yield part.data
                    elif has_entry:
                        continue  # every retry starts with the entry, which is no progress
                    else:
                        has_entry = True
                        request.address.revision = part.entry.address.revision
                        yield entry_of(part.entry)
                    attempts.succeeded(is_slow=True)  # after the yield: the caller's time does not count
            return
        except EdgeGatewayError as error:
            await attempts.failed(error)


async def download(calls: Calls, key: str, target: str | os.PathLike[str], revision: int | None) -> Entry:
    """Download an object to a temporary file, verify it and move it to `target` (see
    `AsyncClient.download`).
    """
    path = Path(target)
    partial = path.with_name(f".{path.name}.{os.getpid()}.part")
    digest = hashlib.sha256()
    try:
        with await asyncio.to_thread(partial.open, "wb") as file:
            async with aclosing(contents(calls, key, revision=revision)) as parts:
                entry: Entry = await anext(parts)
                async for part in parts:
                    digest.update(part)
                    await asyncio.to_thread(file.write, part)
        if entry.sha256 and digest.digest() != entry.sha256:
            raise EdgeGatewayError(
                f"{key} was corrupted in transfer: found SHA-256 {digest.hexdigest()}, "
                f"expected {entry.sha256.hex()}"
            )
        await asyncio.to_thread(partial.replace, path)
    finally:
        partial.unlink(missing_ok=True)
    return entry


class AsyncObjectFile:
    """One version of an object, open for reading. Later writes to the key do not affect it."""

    def __init__(self, calls: Calls, entry: Entry) -> None:
        self.entry: Final = entry
        self.size: Final = len(entry.value or b"") if entry.size is None else entry.size
        self._calls: Final = calls
        self._at = 0
        self._buffer = entry.value or b""  # read-ahead buffer
        self._buffer_offset = 0

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        self._buffer = b""

    def tell(self) -> int:
        """Return the current position."""
        return self._at

    def seek(self, offset: int, whence: int = io.SEEK_SET) -> int:
        """Change the position and return it, like `io.IOBase.seek`."""
        start = {io.SEEK_SET: 0, io.SEEK_CUR: self._at, io.SEEK_END: self.size}[whence]
        if start + offset < 0:
            raise ValueError(f"offset: found {start + offset}, expected 0 or more")
        self._at = start + offset
        return self._at

    async def read(self, size: int = -1) -> bytes:
        """Read `size` bytes, or fewer at the end of the object. Without `size`, read to the end."""
        left = max(0, self.size - self._at)
        size = left if size < 0 else min(size, left)
        if not size:
            return b""
        start = self._at - self._buffer_offset
        if not 0 <= start <= start + size <= len(self._buffer):
            self._buffer, self._buffer_offset, start = await self._fetch(size), self._at, 0
        data = self._buffer[start : start + size]
        self._at += len(data)
        return data

    async def _fetch(self, size: int) -> bytes:
        length = min(max(size, CHUNK_BYTES), self.size - self._at)
        entry = self.entry
        stream = contents(self._calls, entry.key, revision=entry.revision, offset=self._at, length=length)
        async with aclosing(stream) as parts:
            await anext(parts)  # skip the entry
            return b"".join([part async for part in parts])
