"""Gateways with the production object storage, on simulated disks and lines in virtual time.

The store is one `Store` behind delays; the other cluster simulations test its consensus. Everything about
objects is the product's code: uploads, commits, the census, repair, the move before a removal and the status.
"""

from __future__ import annotations

import asyncio
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from random import Random
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch

import grpc

from gateway.aio.environment import Environment
from gateway.aio.tasks.threads import Worker
from gateway.api.management.wire import ObjectState
from gateway.cluster.storage.api.removal import MoveProgress
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.generated.object_service_pb2 import (
    ChunkReceipt,
    CommitRequest,
    DownloadRequest,
    PutChunksRequest,
)
from gateway.cluster.storage.objects import census, object_storage, ownership, repair, space
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunkError, digest_of
from gateway.cluster.storage.objects.members import MemberRecord
from gateway.cluster.storage.objects.object_storage import ObjectSettings, ObjectStorage
from gateway.cluster.storage.search import index
from gateway.cluster.storage.search.indexer import Indexer
from gateway.core.errors import GatewayError, StorageFull
from tests.cluster.storage.local_authorizer import LocalApplication
from tests.cluster.storage.store_engine import StoreEngine
from tests.support.virtual_time import now_ns

CLOCK = SimpleNamespace(
    monotonic_ns=now_ns, wall_ns=lambda: (1_800_000_000 + CLOCK.skipped_s) * 10**9 + now_ns(), skipped_s=0
)
CALL = SimpleNamespace(application=LocalApplication(), authorise=lambda *_: None)


async def _run_inline(_worker: Worker, work: Callable[[], Any]) -> Any:
    await asyncio.sleep(0)
    return work()


class SeededEnvironment(Environment):
    def __init__(self, chance: Random) -> None:
        super().__init__()
        self._chance = chance

    def random(self) -> Random:
        return self._chance

    def random_bytes(self, size: int) -> bytes:
        return self._chance.randbytes(size)


class MemoryChunks(ChunkFiles):
    """A disk that outlives the processes that use it."""

    def __init__(self) -> None:
        self.chunks: dict[bytes, bytes] = {}
        self.is_full = False
        self.is_short = False
        self.owner: bytes | None = None
        self.marked: frozenset[bytes] = frozenset()
        self.on_remove: Callable[[bytes], None] = lambda _content: None

    def measure(self, folder: int) -> None:
        """Do nothing: `usage` needs no sizes."""

    def usage(self) -> tuple[int, int]:
        return 1, 0 if self.is_short else 100

    def read_owner(self) -> bytes | None:
        return self.owner

    def write_owner(self, record: bytes) -> None:
        self.owner = record

    def marked_damaged(self) -> set[bytes]:
        return self.chunks.keys() & self.marked

    def mark_damaged(self, digests: frozenset[bytes]) -> None:
        self.marked = digests

    def prepare(self) -> None:
        """Do nothing: there are no temporary files."""

    def keep(self, digest: bytes, data: bytes) -> None:
        if self.is_full and self.chunks.get(digest) != data:
            raise StorageFull("the disk is full")
        self.chunks[digest] = data

    def read(self, digest: bytes, *, checked: bool = True) -> bytes | None:
        data = self.chunks.get(digest)
        if data is not None and checked and digest_of(data) != digest:
            raise DamagedChunkError("content does not match its checksum")
        return data

    def digests(self, folders: range) -> set[bytes]:
        return {digest for digest in self.chunks if digest[0] in folders}

    def has(self, digest: bytes) -> bool:
        return digest in self.chunks

    touch = has

    def remove(self, digest: bytes) -> None:
        if digest in self.chunks:
            self.on_remove(self.chunks.pop(digest))


class SlowStore(StoreEngine):
    """A store whose writes take a while, so that other events overtake them."""

    word_s = 30.0

    def __init__(self, chance: Random) -> None:
        super().__init__()
        self._chance = chance

    async def change(self, operation: Any, identity: Any = None) -> Any:
        await asyncio.sleep(self._chance.choice((0.002, 0.002, 0.05, 1.5)))
        return await super().change(operation, identity)


class Machine:
    """One gateway and its storage process. It is also the gateway's `ObjectKeeper`."""

    def __init__(self, number: int, store: StoreEngine) -> None:
        self.number = number
        self.disk = MemoryChunks()
        self.settings = ObjectSettings()
        self.objects: ObjectStorage | None = None  # None while the machine is off
        self.report = ObjectState()  # the last one that the gateway received
        self.tasks: list[asyncio.Task[None]] = []
        self._store = store

    def start(self) -> None:
        copy = StoreCopy(self._store)
        self._indexer = Indexer(Path(f"/nonexistent/{self.number}.sqlite"), copy)
        with patch.object(object_storage, "ChunkFiles", lambda *_: self.disk):
            self.objects = ObjectStorage(
                self._store,
                copy,
                self._indexer,
                directory=Path("/nonexistent"),
                member=str(self.number),
                settings=self.settings,
                files=self._store,
                clock=CLOCK,
            )
        self.objects.join(MemberRecord(str(self.number)))
        self.tasks = [asyncio.create_task(part.run()) for part in (copy, self._indexer, self.objects)]

    async def stop(self) -> None:
        """Cut the power. Raise the error of any task that has crashed."""
        tasks, self.tasks, self.objects, self.report = self.tasks, [], None, ObjectState()
        for task in tasks:
            task.cancel()
        for task, result in zip(tasks, await asyncio.gather(*tasks, return_exceptions=True), strict=True):
            is_rejection = task.get_name() == "request" and isinstance(result, GatewayError)
            if isinstance(result, Exception) and not is_rejection:
                raise result
        await self._indexer.close()

    async def call(self, work: Any) -> Any:
        """Run a request in this machine's process. Raise `ConnectionError` if the machine stops meanwhile."""
        if self.objects is None:
            work.close()
            raise ConnectionError
        task, tasks = asyncio.create_task(work, name="request"), self.tasks
        tasks.append(task)
        await asyncio.wait([task])
        if task.cancelled() or tasks is not self.tasks:
            raise ConnectionError
        tasks.remove(task)
        return task.result()

    async def move_chunks(self, member: int) -> MoveProgress:
        return await self.call(self.objects.repair.move_from(str(member)))

    async def put(self, content: bytes) -> list[ChunkReceipt]:
        async def requests() -> Any:
            yield PutChunksRequest(data=content)

        return [response.receipt async for response in self.objects.service.PutChunks(requests(), CALL)]

    async def commit(self, key: str, content: bytes, receipts: list[ChunkReceipt]) -> None:
        await self.objects.service.Commit(
            CommitRequest(key=key, chunks=receipts, sha256=digest_of(content)), CALL
        )

    async def upload(self, key: str, content: bytes) -> None:
        await self.commit(key, content, await self.put(content))

    async def download(self, key: str) -> bytes:
        request = DownloadRequest(address={"key": key})
        return b"".join([part.data async for part in self.objects.service.Download(request, CALL)])


def _rpc_error(code: grpc.StatusCode, details: str) -> Exception:
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), grpc.aio.Metadata(), details)


class Line:
    """A gRPC channel to the chunk service of a machine."""

    def __init__(self, machine: Machine, chance: Random) -> None:
        self._machine, self._chance = machine, chance

    def unary_unary(self, method: str, *_codecs: None) -> Any:
        async def abort(code: grpc.StatusCode, details: str) -> None:
            raise _rpc_error(code, details)

        async def call(request: bytes, *, metadata: Any, timeout: float) -> bytes:  # noqa: ASYNC109 - as in gRPC
            await asyncio.sleep(self._chance.uniform(0, 0.3 if method.endswith("Keep") else 0.01))
            if (objects := self._machine.objects) is None:  # it refuses the connection, or is silent
                await asyncio.sleep(self._chance.choice((0, 0, timeout)))
                raise _rpc_error(grpc.StatusCode.UNAVAILABLE, "no connection")
            handler = objects.handler.service(SimpleNamespace(method=method))
            context = SimpleNamespace(invocation_metadata=lambda: metadata, abort=abort)
            return await handler.unary_unary(request, context)

        return call


class _IndexFile(sqlite3.Connection):
    def close(self) -> None:
        """Stay open, so that the content outlives the process."""


@contextmanager
def simulated_surroundings(machines: dict[int, Machine], chance: Random) -> Iterator[None]:
    """Replace the threads, the index files and the gRPC channels. Two groups of chunks make a seed cheap."""
    files: dict[Path, _IndexFile] = {}

    def open_index(path: Path, tables: str, **_options: object) -> sqlite3.Connection:
        if path not in files:
            files[path] = sqlite3.connect(":memory:", isolation_level=None, factory=_IndexFile)
            stack.callback(sqlite3.Connection.close, files[path])
        files[path].executescript(tables)
        return files[path]

    with ExitStack() as stack:
        stack.enter_context(SeededEnvironment(chance).as_current())
        stack.enter_context(patch.object(Worker, "run", _run_inline))
        stack.enter_context(patch.object(census, "_FOLDERS_AT_ONCE", 128))
        for module in (census, ownership, repair, space):
            stack.enter_context(patch.object(module, "GROUPS", (range(128), range(128, 256))))
        stack.enter_context(patch.object(index, "open_database", open_index))
        stack.enter_context(patch.object(space, "FOLDERS", 1))
        stack.enter_context(patch.object(CLOCK, "skipped_s", 0))
        stack.enter_context(
            patch.object(grpc.aio, "insecure_channel", lambda to, *_, **__: Line(machines[int(to)], chance))
        )
        yield
