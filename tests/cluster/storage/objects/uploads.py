"""An upload client that resumes with its receipts, and a proxy that cuts its connections."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress

import grpc
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    CommitRequest,
    DownloadRequest,
    PutChunksRequest,
)
from tests.support.grpc_stubs.object_service_pb2_grpc import ObjectServiceStub

Metadata = tuple[tuple[str, str], ...]
# so that a new connection does not inherit an earlier one's backoff
OPTIONS = (("grpc.use_local_subchannel_pool", 1),)


class CuttingProxy:
    """A TCP proxy that cuts all connections whenever its byte count reaches one of the given offsets."""

    def __init__(self, address: str, places: Sequence[int]) -> None:
        """Create a proxy to `address`. `places` are the total byte counts at which it cuts."""
        self._host, self._port = address.rsplit(":", 1)
        self._cut_offsets = sorted(places)
        self._passed = 0
        self._open: set[asyncio.StreamWriter] = set()
        self.cuts = 0
        self.address = ""

    @asynccontextmanager
    async def up(self) -> AsyncIterator[CuttingProxy]:
        server = await asyncio.start_server(self._connect, "127.0.0.1", 0)
        self.address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        try:
            yield self
        finally:
            server.close()
            self._cut()

    async def _connect(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            far_reader, far_writer = await asyncio.open_connection(self._host, self._port)
        except OSError:
            writer.close()
            return
        self._open |= {writer, far_writer}
        await asyncio.gather(self._pass(reader, far_writer), self._pass(far_reader, writer))

    async def _pass(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(OSError):
            while data := await reader.read(1 << 16):
                self._passed += len(data)
                if self._cut_offsets and self._passed >= self._cut_offsets[0]:
                    del self._cut_offsets[0]
                    self.cuts += 1
                    self._cut()
                    return
                writer.write(data)
                await writer.drain()
        writer.close()

    def _cut(self) -> None:
        for writer in self._open:
            writer.transport.abort()
        self._open.clear()


class Content:
    """Seeded random content of `size` bytes, generated chunk by chunk."""

    def __init__(self, seed: int, size: int) -> None:
        self.size = size
        self.count = -(-size // CHUNK_BYTES)
        self._seed = seed
        self._digest = b""

    def chunk(self, number: int) -> bytes:
        rest = min(CHUNK_BYTES, self.size - number * CHUNK_BYTES)
        key = self._seed.to_bytes(8) + number.to_bytes(8)  # a key stream is much faster than `random`
        return Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor().update(bytes(rest))

    def digest(self) -> bytes:
        if not self._digest:
            hasher = hashlib.sha256()
            for number in range(self.count):
                hasher.update(self.chunk(number))
            self._digest = hasher.digest()
        return self._digest


class Uploader:
    """A resuming uploader. `sent` counts completely sent chunks, including resent ones."""

    def __init__(self, addresses: Sequence[str], metadata: Callable[[], Metadata] = tuple) -> None:
        """Create an uploader. `metadata()` returns call metadata with a currently valid token."""
        self._metadata = metadata
        self.addresses = list(addresses)
        self.sent = 0
        self.failures: list[str] = []

    async def upload(self, key: str, content: Content) -> None:
        receipts: list[ChunkReceipt] = []
        while len(receipts) < content.count:
            async with grpc.aio.insecure_channel(self.addresses[0], options=OPTIONS) as channel:
                with suppress(grpc.aio.AioRpcError, asyncio.InvalidStateError):
                    await self._put(ObjectServiceStub(channel), content, receipts)
            if len(receipts) < content.count:
                self.addresses.append(self.addresses.pop(0))
                await asyncio.sleep(0.05)
        request = CommitRequest(key=key, chunks=receipts, sha256=content.digest())
        while True:
            async with grpc.aio.insecure_channel(self.addresses[0], options=OPTIONS) as channel:
                try:
                    await ObjectServiceStub(channel).Commit(request, metadata=self._metadata())
                except grpc.aio.AioRpcError as error:
                    if error.code() not in {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.UNKNOWN}:
                        raise
                    self.failures.append(str(error.details()))
                    self.addresses.append(self.addresses.pop(0))
                    await asyncio.sleep(0.05)
                else:
                    return

    async def _put(self, stub: ObjectServiceStub, content: Content, receipts: list[ChunkReceipt]) -> None:
        call = stub.PutChunks(metadata=self._metadata())
        while len(receipts) < content.count:
            await call.write(PutChunksRequest(data=content.chunk(len(receipts))))
            self.sent += 1
            response = await call.read()
            if response is grpc.aio.EOF:
                self.failures.append(str(await call.details()))
                return
            receipts.append(response.receipt)
        await call.done_writing()


async def digest_at(address: str, key: str, metadata: Metadata = ()) -> bytes:
    """Download an object from a member and return its SHA-256."""
    hasher = hashlib.sha256()
    async with grpc.aio.insecure_channel(address, options=OPTIONS) as channel:
        request = DownloadRequest()
        request.address.key = key
        async for part in ObjectServiceStub(channel).Download(request, metadata=metadata):
            hasher.update(part.data)
    return hasher.digest()
