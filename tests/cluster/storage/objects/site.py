"""In-process members of a site, each with its own disk, server and copy of a shared store."""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from gateway.aio.clock import SystemClock
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import CHUNK_BYTES
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    CommitRequest,
    DownloadRequest,
    PutChunksRequest,
)
from gateway.cluster.storage.objects.members import MemberRecord
from gateway.cluster.storage.objects.object_storage import ObjectSettings, ObjectStorage
from gateway.cluster.storage.rpc.query_service import QueryService
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.storage.server import RpcServer
from gateway.core.probation import Probation
from gateway.disk.backup_lock import is_locked_for_backup
from tests.cluster.storage.local_authorizer import LocalAuthorizer
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.grpc_stubs.object_service_pb2_grpc import ObjectServiceStub
from tests.support.grpc_stubs.storage_service_pb2_grpc import StorageServiceStub
from tests.support.timeouts import scaled_timeout


class MovedClock(SystemClock):
    """The system clock, moved ahead by `days`."""

    days = 0.0

    def wall_ns(self) -> int:
        return time.time_ns() + int(self.days * 86_400e9)


class Member:
    """One member. `stop` ends it abruptly, like a killed process."""

    def __init__(
        self,
        name: str,
        engine: StoreEngine,
        directory: Path,
        *,
        settings: ObjectSettings,
        judge: Any = None,
        probation: Probation | None = None,
    ) -> None:
        clock = self.clock = MovedClock()
        self.name = name
        self.directory = directory
        self.copy = StoreCopy(engine)
        self.indexer = Indexer(directory / "index.sqlite", self.copy)
        self.objects = ObjectStorage(
            engine,
            self.copy,
            self.indexer,
            directory=directory / "chunks",
            member=name,
            settings=settings,
            files=engine,  # type: ignore[arg-type]  # only tests with a real engine request a file
            clock=clock,
            probation=probation,
            is_backup_running=partial(is_locked_for_backup, directory),
            is_first_start=not (directory / "index.sqlite").exists(),
        )
        storage = StorageService(engine, self.copy, clock=clock, replacing=self.objects.retention)
        self.server = RpcServer(
            [storage, QueryService(self.indexer), self.objects.service],
            judge=judge or LocalAuthorizer(),
            handlers=[self.objects.handler],
        )
        self.tasks: list[asyncio.Task[None]] = []
        self.port = 0
        self.has_s3 = settings.s3 is not None

    async def start(self) -> None:
        self.port = await self.server.start("127.0.0.1:0")
        record = MemberRecord(f"127.0.0.1:{self.port}")
        self.objects.join(record)
        runs = (self.copy.run(), self.indexer.run(), self.objects.run())
        self.tasks = [asyncio.create_task(run) for run in runs]
        self.channel = grpc.aio.insecure_channel(f"127.0.0.1:{self.port}")
        self.stub = ObjectServiceStub(self.channel)
        self.storage = StorageServiceStub(self.channel)
        key = b"keys/objects" if self.has_s3 else b"members/" + self.name.encode()
        while not self.copy.get(b"\0" + key):
            await asyncio.sleep(0.01)
            for task in self.tasks:
                assert not task.done(), task.exception()

    async def stop(self) -> None:
        await self.channel.close()
        for task in self.tasks:
            task.cancel()
        await asyncio.wait(self.tasks)
        await self.server._server.stop(0)
        await self.objects.close()
        await self.indexer.close()

    # Client operations

    async def put(self, chunks: Iterable[bytes]) -> list[ChunkReceipt]:
        """Upload chunks one at a time, waiting for each receipt, and return the receipts."""
        call = self.stub.PutChunks()
        receipts = []
        for data in chunks:
            await call.write(PutChunksRequest(data=data))
            response = await call.read()
            if response is grpc.aio.EOF:
                await call  # raises the call's error
            receipts.append(response.receipt)
        await call.done_writing()
        assert await call.read() is grpc.aio.EOF
        return receipts

    async def upload(self, key: str, content: bytes, **fields: Any) -> Any:
        receipts = await self.put(chunks_of(content))
        return await self.commit(key, content, receipts, **fields)

    async def commit(self, key: str, content: bytes, receipts: Sequence[ChunkReceipt], **fields: Any) -> Any:
        request_fields = {"sha256": hashlib.sha256(content).digest()} | fields
        return (await self.stub.Commit(CommitRequest(key=key, chunks=receipts, **request_fields))).entry

    async def download(self, key: str, **fields: Any) -> tuple[Any, bytes]:
        request = DownloadRequest(**fields)
        request.address.key = key
        parts = [part async for part in self.stub.Download(request)]
        return parts[0].entry, b"".join(part.data for part in parts[1:])

    def chunk_files(self) -> list[Path]:
        return sorted(path for path in (self.directory / "chunks").glob("*/*") if len(path.name) == 64)


async def until(condition: Callable[[], object]) -> None:
    """Poll until `condition` holds. The timeout in `members` limits the wait."""
    while not condition():  # noqa: ASYNC110 - there is no event to await
        await asyncio.sleep(0.01)


def chunks_of(content: bytes) -> list[bytes]:
    return [content[at : at + CHUNK_BYTES] for at in range(0, len(content), CHUNK_BYTES)]


@asynccontextmanager
async def members(
    directory: Path,
    count: int = 1,
    *,
    engine: Any = None,
    judge: Any = None,
    probation: Probation | None = None,
    **settings: Any,
) -> AsyncIterator[Any]:
    """Start `count` members and yield them."""
    engine = engine or StoreEngine()
    settings = {"copies": min(2, count), "copies_min": min(2, count)} | settings
    started = [
        Member(
            f"{number}",
            engine,
            directory / f"{number}",
            settings=ObjectSettings(**settings),
            judge=judge,
            probation=probation,
        )
        for number in range(1, count + 1)
    ]
    async with asyncio.timeout(scaled_timeout(30)):
        for member in started:
            await member.start()
        try:
            for member in started:
                await member.copy.catch_up()
            yield started
        finally:
            for member in started:
                if not all(task.done() for task in member.tasks):
                    await member.stop()
