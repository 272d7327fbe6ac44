"""All parts of the objects of one member, put together."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.api.management.wire import ObjectState, S3Settings
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import MEMBERS
from gateway.cluster.storage.given_up_copies import GivenUpCopies
from gateway.cluster.storage.indexer import Indexer
from gateway.cluster.storage.objects.chunk_files import FOLDERS, ChunkFiles, DamagedChunk
from gateway.cluster.storage.objects.commits import Commits
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.exchange import ChunkExchange
from gateway.cluster.storage.objects.members import MemberRecord, Members
from gateway.cluster.storage.objects.object_service import FileReader, ObjectService
from gateway.cluster.storage.objects.receipts import ReceiptSigner
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.retention import Retention
from gateway.cluster.storage.objects.running_hashes import RunningHashes
from gateway.cluster.storage.objects.s3_bucket import S3Bucket
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.cluster.storage.objects.upkeep import Upkeep
from gateway.cluster.storage.sessions import Sessions
from gateway.cluster.storage.shared_keys import SharedKey
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, StorageError
from gateway.disk.filesystem import FileSystem, RealFileSystem

AGAIN_S: Final = 1.0  # until the store is asked again
MOVE_AGAIN_S: Final = 10.0  # until the S3 store is asked again

_log = logging.getLogger("gateway.storage")


class ObjectSettings(msgspec.Struct, frozen=True, kw_only=True):
    """As the configuration has them."""

    copies: int = 2  # on how many members' disks each chunk is …
    copies_min: int = 2  # … and on how many at least, where no more answer
    versions: int = 10  # of before, of each object
    s3: S3Settings | None = None  # where all members keep chunks, instead of on their disks
    cluster: str = ""  # its name there


class ObjectStorage:
    """`run` it; `service` is for applications, `handler` for the other members."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        *,
        directory: Path,
        member: str,
        settings: ObjectSettings,
        files: FileReader,
        clock: Clock,
        given_up: GivenUpCopies | None = None,
        filesystem: FileSystem | None = None,
    ) -> None:
        """`directory`: for chunks. `member`: the name of this one in the cluster."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._member: Final = MEMBERS + member.encode()
        self._key: Final = SharedKey(b"objects", copy)
        files_here = ChunkFiles(directory, filesystem or RealFileSystem())
        self._shared: Final = (
            None
            if settings.s3 is None
            else S3Chunks(
                S3Bucket(settings.s3, clock), cluster=settings.cluster, before=files_here, clock=clock
            )
        )
        self.disk: Final = ChunkDisk(self._shared or files_here)
        self.members: Final = Members(member, copy, key=self._key, clock=clock)
        self.replicas: Final = Replicas(
            self.disk,
            self.members,
            copies=1 if settings.s3 else settings.copies,
            copies_min=1 if settings.s3 else settings.copies_min,
        )
        self.retention: Final = Retention(copy, clock=clock, versions_max=settings.versions)
        signer, hashes = ReceiptSigner(self._key), RunningHashes()
        self._commits: Final = Commits(
            engine,
            copy,
            indexer,
            self.replicas,
            retention=self.retention,
            signer=signer,
            hashes=hashes,
            clock=clock,
        )
        self.service: Final = ObjectService(
            copy,
            self.replicas,
            self._commits,
            retention=self.retention,
            signer=signer,
            hashes=hashes,
            sessions=Sessions(engine, copy),
            files=files,
            given_up=given_up,
            clock=clock,
        )
        self.upkeep: Final = Upkeep(
            engine, copy, indexer, self.replicas, retention=self.retention, clock=clock
        )
        self._listens: Final = asyncio.Event()
        self._has_begun = False
        self._record: MemberRecord | None = None
        self.handler: Final[Any] = ChunkExchange(self.disk, self._key).handler()

    def write_through(self, engine: Engine) -> None:
        """Commit and expire objects through `engine`, which applies the rules of the sites."""
        self._commits.engine = self.upkeep.programs = engine

    def join(self, record: MemberRecord | None) -> None:
        """The server listens, or has another certificate. `record`: where the others reach it, if they do."""
        self._record = record if self._shared is None else None
        self._listens.set()

    async def run(self) -> None:
        """Until cancelled."""
        if not self._has_begun:
            await self.disk.begin()
            self._has_begun = True
        await self._enter()
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.upkeep.run())
            tasks.create_task(self._stay())
            if self._shared is not None:
                tasks.create_task(self._move(self._shared))

    async def _enter(self) -> None:
        """Once there is something new to tell the other members."""
        await self._listens.wait()
        self._listens.clear()
        while True:
            try:
                await self._key.load(self._engine)
                await self._register()
                return
            except GatewayError:  # the copy tells why the store does not answer
                await asyncio.sleep(AGAIN_S)

    async def _stay(self) -> None:
        while True:
            await self._enter()

    async def _move(self, shared: S3Chunks) -> None:
        """What this member kept before the site had an S3 store."""
        is_done = False
        while not is_done:
            is_done = True
            for folder in range(FOLDERS):
                one = range(folder, folder + 1)
                for digest in await self.disk.reader.run(partial(shared.before.digests, one)):
                    try:
                        await self.disk.writer.run(partial(shared.move, digest))
                    except DamagedChunk as error:  # another member may have moved a good one
                        _log.warning("a chunk is not moved", extra={"reason": str(error)})
                    except StorageError as error:
                        _log.warning("chunks are moved later", extra={"reason": str(error)})
                        is_done = False
                        await asyncio.sleep(MOVE_AGAIN_S)

    async def _register(self) -> None:
        found, record = self._copy.get(self._member), self._record
        if record is None:
            if found is not None:
                await self._engine.change(Delete(self._member))
            return
        value = msgspec.msgpack.encode(record)
        if found is None or found.value != value:
            await self._engine.change(Put(self._member, value))

    @property
    def trouble(self) -> str:
        """Why labels are not looked up, and unused chunks not removed; empty where all is well."""
        return self._indexer.trouble or self._indexer.warning

    def status(self) -> ObjectState:
        """From memory."""
        return ObjectState(
            chunks=self.upkeep.chunks,
            damaged=self.disk.damaged_count,
            mended=self.replicas.mended_count,
            lost=self.upkeep.lost,
            is_full=self.disk.is_full,
            members_away=tuple(one.name for one in self.members.others() if one.away_since_ns),
            index_revision=self._indexer.revision,
            index_failure=self._indexer.trouble,
            index_warning=self._indexer.warning,
        )

    async def close(self) -> None:
        """After `run` has ended and the server has stopped."""
        await self.members.close()
        self.disk.close()
        if self._shared is not None:
            self._shared.close()
