"""A storage engine that keeps the keys in the site's NATS JetStream.

JetStream has neither transactions nor key ranges, but it has a log: totally ordered messages that are
acknowledged once a majority of the servers has them. All changes are appended to that log, and each gateway
replays it to compute the keys' values, using the same code as the members of a cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

from gateway.aio.supervisor import Supervisor
from gateway.api.management.wire import NatsSettings
from gateway.cluster.leases import Leases
from gateway.cluster.queries import FOUND_MAX, look_back, look_up
from gateway.cluster.storage.embedded_engine import refusal_of
from gateway.cluster.storage.engine import Compacted, Found, Gather, NoAnswer, Update, WriteIdentity
from gateway.cluster.storage.engines.nats_link import PATIENCE_S, NatsLink, tls_of
from gateway.cluster.storage.engines.nats_log import JetStream
from gateway.cluster.storage.engines.nats_replica import LOG_BYTES, StoreReplica
from gateway.cluster.storage.engines.nats_servers import ServerCheck
from gateway.cluster.storage.engines.nats_snapshots import Snapshots
from gateway.cluster.storage.engines.nats_writer import NOBODY, LogWriter
from gateway.cluster.storage.own_session import OwnSession
from gateway.cluster.wire.commands import Open, Operation, Outcome, Transaction, problem_of
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import Look, Reply
from gateway.cluster.wire.watch import Course
from gateway.core.errors import GatewayError

WORD_S: Final = 1.0
LEASES_S: Final = 0.2  # interval between checks for expired leases
_NOTHING: Final = Transaction((), ())


class NatsEngine:
    """An `Engine` backed by NATS JetStream. The caller must `close` it."""

    def __init__(self, settings: NatsSettings, *, cluster: str, log_bytes: int = LOG_BYTES) -> None:
        """Create the engine.

        `cluster` is used in the stream names. `log_bytes` is the size that the log may reach before a
        snapshot is taken.
        """
        subject, name = f"edge-gateway.{cluster}", f"edge-gateway-{cluster}"
        snapshot_subject, changes = f"{subject}.snapshots", f"{subject}.log"
        replicas = len(settings.addresses)
        self._link: Final = NatsLink(settings)
        log = JetStream(self._link, name, (changes,), replicas=replicas)
        stream = JetStream(
            self._link, f"{name}-snapshots", Snapshots.subjects(snapshot_subject), replicas=replicas
        )
        self._writer: Final = LogWriter(self._link, log, changes)
        self._replica: Final = StoreReplica(
            log, Snapshots(stream, snapshot_subject), self._writer, log_bytes=log_bytes
        )

        async def keepers() -> frozenset[str]:
            return (await log.state()).servers

        self._servers: Final = ServerCheck(settings.monitoring, keepers, tls=tls_of(settings))
        self._own: Final = OwnSession(self.open_session, self._execute)
        self._loads = 1  # the replica's load count as last seen by the watch
        self._running: Final = asyncio.create_task(self._run())

    async def _run(self) -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("NATS settings check", self._servers.run)
            supervisor.spawn("store log reader", self._replica.run)
            supervisor.spawn("store log writer", self._writer.run)
            supervisor.spawn("lease expiry", self._end_leases)
            await asyncio.Event().wait()

    async def close(self) -> None:
        """Stop the background tasks and close the connections to NATS."""
        self._running.cancel()
        await asyncio.wait([self._running])
        await self._link.close()

    # Reading

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """Read a key or a range of keys. See `Engine.look`."""
        await self.probe()
        store = self._replica.store
        items, is_all = look_up(store, Look(first, end, limit))
        return Found(store.revision, items, is_all, store.changed)

    async def confirm(self) -> int:
        """Return the current revision. See `Engine.confirm`."""
        await self.probe()
        return self._replica.store.changed

    async def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yield the changes to a range of keys. See `Engine.watch`."""
        await self.probe()
        course, now_s = Course(first, end, after=from_revision - 1), asyncio.get_running_loop().time
        while True:
            replica, request = self._replica, course.question()
            if replica.loads > self._loads:
                self._loads = replica.loads
                raise Compacted(request.after + 1, 0)
            outcome, changes = look_back(replica.store, request)
            if replica.store.revision < request.after:
                # the store was replaced, for example by a backup
                raise Compacted(request.after + 1, replica.store.oldest)
            if changes or outcome.error or outcome.revision > request.after:
                for update in course.take(Reply(0, outcome, changes=changes)):
                    yield update
                if gather is not None:
                    await gather()
                continue
            await replica.changed(WORD_S)
            idle_s = now_s() - replica.heard_s
            if idle_s > PATIENCE_S:
                raise NoAnswer(f"NATS watch failed: {replica.trouble}", may_have_happened=False)
            if idle_s < 2 * WORD_S and replica.store.revision == request.after:
                yield Update(request.after)

    async def read_file(self, reference: FileReference, _offset: int, _count: int) -> bytes:
        """Raise `NoAnswer`: `gateway cluster put --file` uploads to the embedded store, so NATS holds no
        files.
        """
        text = f"file content {reference.digest} is not available: this process stores its keys in NATS"
        raise NoAnswer(text, may_have_happened=False)

    # Writing

    async def probe(self) -> None:
        """Check that NATS accepts writes. See `Engine.probe`.

        Once this empty write has been read back from the log, the replica holds all previously acknowledged
        writes.
        """
        await self._write(_NOTHING)

    async def open_session(self) -> int:
        """Open a write session and return its ID. See `Engine.open_session`."""
        return (await self._write(Open())).revision

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Execute a write operation. See `Engine.change`."""
        if problem := problem_of(operation):
            raise GatewayError(problem)
        if identity is None:
            return await self._own.change(operation)
        return await self._execute(operation, identity)

    async def _execute(self, operation: Operation, identity: WriteIdentity) -> Outcome:
        return await self._write(operation, identity)

    async def _write(self, operation: Operation, identity: WriteIdentity = NOBODY) -> Outcome:
        await self._servers.require()
        if self._replica.is_refused:
            raise GatewayError(self._replica.trouble)
        try:
            outcome = await self._writer.write(operation, identity)
        except NoAnswer as error:
            if reason := self._replica.trouble:
                raise NoAnswer(reason, may_have_happened=error.may_have_happened) from None
            raise
        if outcome.error:
            raise refusal_of(outcome.error)
        return outcome

    async def _end_leases(self) -> None:
        """End expired leases.

        Every gateway does this by its own clock, and the first such write ends the lease.
        """
        leases, now_s = Leases(), asyncio.get_running_loop().time
        while True:
            ended = list(leases.due(self._replica.store, int(now_s() * 1e9)))
            for result in await asyncio.gather(*map(self._write, ended), return_exceptions=True):
                if isinstance(result, BaseException) and not isinstance(result, GatewayError):
                    raise result
            await asyncio.sleep(LEASES_S)
