"""The site's NATS JetStream as the store.

JetStream has neither transactions nor ranges of keys. It has a log: messages in one order, confirmed once a
majority of the servers has them. All changes go there, and each gateway works out from it what the keys hold,
with the same code as the members of a cluster.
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
LEASES_S: Final = 0.2  # between two looks at what runs out
_NOTHING: Final = Transaction((), ())


class NatsEngine:
    """An `Engine`. `close` it at the end."""

    def __init__(self, settings: NatsSettings, *, cluster: str, log_bytes: int = LOG_BYTES) -> None:
        """`cluster`: its streams have this name. `log_bytes`: of changes, until there is a snapshot."""
        subject, name = f"edge-gateway.{cluster}", f"edge-gateway-{cluster}"
        keep, changes = f"{subject}.snapshots", f"{subject}.log"
        replicas = len(settings.addresses)
        self._link: Final = NatsLink(settings)
        log = JetStream(self._link, name, (changes,), replicas=replicas)
        stream = JetStream(self._link, f"{name}-snapshots", Snapshots.subjects(keep), replicas=replicas)
        self._writer: Final = LogWriter(self._link, log, changes)
        self._replica: Final = StoreReplica(log, Snapshots(stream, keep), self._writer, log_bytes=log_bytes)

        async def keepers() -> frozenset[str]:
            return (await log.state()).servers

        self._servers: Final = ServerCheck(settings.monitoring, keepers, tls=tls_of(settings))
        self._own: Final = OwnSession(self.open_session, self._execute)
        self._loads = 1  # of the replica, that the watch knows of
        self._running: Final = asyncio.create_task(self._run())

    async def _run(self) -> None:
        async with Supervisor() as supervisor:
            supervisor.spawn("settings of NATS", self._servers.run)
            supervisor.spawn("log of the store", self._replica.run)
            supervisor.spawn("writes to the log", self._writer.run)
            supervisor.spawn("leases in the log", self._end_leases)
            await asyncio.Event().wait()

    async def close(self) -> None:
        """Its connections."""
        self._running.cancel()
        await asyncio.wait([self._running])
        await self._link.close()

    # Reading

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = FOUND_MAX) -> Found:
        """As `Engine.look`."""
        await self.probe()
        store = self._replica.store
        held, is_all = look_up(store, Look(first, end, limit))
        return Found(store.revision, held, is_all, store.changed)

    async def confirm(self) -> int:
        """As `Engine.confirm`."""
        await self.probe()
        return self._replica.store.changed

    async def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """As `Engine.watch`."""
        await self.probe()
        course, now_s = Course(first, end, after=from_revision - 1), asyncio.get_running_loop().time
        while True:
            replica, question = self._replica, course.question()
            if replica.loads > self._loads:
                self._loads = replica.loads
                raise Compacted(question.after + 1, 0)
            outcome, changes = look_back(replica.store, question)
            if replica.store.revision < question.after:
                # another store, such as one from a backup
                raise Compacted(question.after + 1, replica.store.oldest)
            if changes or outcome.error or outcome.revision > question.after:
                for update in course.take(Reply(0, outcome, changes=changes)):
                    yield update
                if gather is not None:
                    await gather()
                continue
            await replica.changed(WORD_S)
            silent_s = now_s() - replica.heard_s
            if silent_s > PATIENCE_S:
                raise NoAnswer(f"NATS tells no changes: {replica.trouble}", may_have_happened=False)
            if silent_s < 2 * WORD_S and replica.store.revision == question.after:
                yield Update(question.after)

    async def read_file(self, reference: FileReference, _offset: int, _count: int) -> bytes:
        """`gateway cluster put --file` writes into the cluster's own store: there are none in NATS."""
        text = f"the content {reference.digest} is in no store of this process, whose keys are in NATS"
        raise NoAnswer(text, may_have_happened=False)

    # Writing

    async def probe(self) -> None:
        """As `Engine.probe`. Once this is back here, so is everything that was confirmed before."""
        await self._write(_NOTHING)

    async def open_session(self) -> int:
        """As `Engine.open_session`."""
        return (await self._write(Open())).revision

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """As `Engine.change`."""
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
        """Every gateway does, by its own clock: the first one to say so ends a lease."""
        leases, now_s = Leases(), asyncio.get_running_loop().time
        while True:
            ended = list(leases.due(self._replica.store, int(now_s() * 1e9)))
            for fault in await asyncio.gather(*map(self._write, ended), return_exceptions=True):
                if isinstance(fault, BaseException) and not isinstance(fault, GatewayError):
                    raise fault
            await asyncio.sleep(LEASES_S)
