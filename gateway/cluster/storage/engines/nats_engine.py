"""A storage engine that keeps the keys in the site's NATS JetStream.

JetStream has neither transactions nor key ranges, but it has a log: totally ordered messages that are
acknowledged once a majority of the servers has them. All changes are appended to that log, and each gateway
replays it to compute the keys' values, using the same code as the members of a cluster.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from typing import Final

from gateway.aio.tasks.supervisor import Supervisor
from gateway.api.management.wire import NatsSettings, Redundancy
from gateway.cluster.keyvalue.leases import Leases
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX, look_up, read_changes
from gateway.cluster.storage.embedded_engine import error_from_text
from gateway.cluster.storage.engine import Compacted, Gather, NoAnswer, RangeResult, Update, WriteIdentity
from gateway.cluster.storage.engines.nats_link import (
    ATTEMPT_TIMEOUT_S,
    TIMEOUT_S,
    NatsFullError,
    NatsLink,
)
from gateway.cluster.storage.engines.nats_log import JetStream
from gateway.cluster.storage.engines.nats_replica import LOG_BYTES, StoreReplica
from gateway.cluster.storage.engines.nats_servers import ServerCheck
from gateway.cluster.storage.engines.nats_snapshots import Snapshots
from gateway.cluster.storage.engines.nats_writer import NO_IDENTITY, LogWriter
from gateway.cluster.storage.engines.server_tls import build_tls_context
from gateway.cluster.storage.internal_session import InternalSession
from gateway.cluster.wire.commands import Open, Operation, Outcome, Transaction, operation_error
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import RangeRequest, Reply
from gateway.cluster.wire.watch import WatchCursor
from gateway.core.errors import GatewayError

HEARTBEAT_INTERVAL_S: Final = 1.0
LEASE_CHECK_INTERVAL_S: Final = 0.2  # interval between checks for expired leases
LOADING_BYTES_MIN: Final = 1 << 20  # received during a timeout; more than polling causes
_EMPTY_TRANSACTION: Final = Transaction((), ())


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
        self._log: Final = log
        self._addresses: Final = replicas
        self._writer: Final = LogWriter(self._link, log, changes)
        self._replica: Final = StoreReplica(
            log, Snapshots(stream, snapshot_subject), self._writer, log_bytes=log_bytes
        )

        async def keepers() -> frozenset[str]:
            return (await log.state()).servers

        self._servers: Final = ServerCheck(settings.monitoring, keepers, tls=build_tls_context(settings))
        self._own_session: Final = InternalSession(self.open_session, self._write)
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

    async def redundancy(self) -> Redundancy:
        """Return which servers lack the log. See `RedundantEngine`."""
        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                state = await self._log.state()
        except (TimeoutError, GatewayError):  # the probe's write reports that
            return Redundancy(survives=0, absent=self._servers.unreachable)
        replicas = max(1, len(state.servers))
        return Redundancy(
            survives=max(0, replicas - len(state.absent) - replicas // 2 - 1) if state.has_leader else 0,
            absent=state.absent,
            missing_replicas=max(0, self._addresses - replicas),
        )

    # Reading

    async def _catch_up(self) -> None:
        """Wait until the replica holds all previously acknowledged writes, for as long as it is loading."""
        while True:
            received = self._link.received_bytes
            try:
                return await self._await_end_of_log()
            except NoAnswer:
                if self._link.received_bytes - received < LOADING_BYTES_MIN:
                    raise

    async def _await_end_of_log(self) -> None:
        """A full NATS cannot append the empty write, so the end of the log is then taken from its leader."""
        try:
            await self.probe()
        except NatsFullError:
            replica, last = self._replica, (await self._log.state()).last
            try:
                async with asyncio.timeout(TIMEOUT_S):
                    while replica.last_error or replica.store.applied_index < last:
                        await replica.wait_for_change(HEARTBEAT_INTERVAL_S)
            except TimeoutError:
                raise NoAnswer(self._log_error(), may_have_happened=False) from None

    def _log_error(self) -> str:
        reason = self._replica.last_error or f"no response for {TIMEOUT_S:g} s, as when it has no majority"
        return f"cannot read the log in NATS: {reason}"

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        """Read a key or a range of keys. See `Engine.look`."""
        await self._catch_up()
        store = self._replica.store
        items, is_all = look_up(store, RangeRequest(first, end, limit))
        return RangeResult(store.revision, items, is_all, store.last_change_revision)

    async def confirm(self) -> int:
        """Return the current revision. See `Engine.confirm`."""
        await self._catch_up()
        return self._replica.store.last_change_revision

    async def watch(
        self, first: bytes, end: bytes, *, from_revision: int, gather: Gather | None = None
    ) -> AsyncGenerator[Update, None]:
        """Yield the changes to a range of keys. See `Engine.watch`."""
        await self._catch_up()
        course, now_s = WatchCursor(first, end, after=from_revision - 1), asyncio.get_running_loop().time
        while True:
            replica, request = self._replica, course.next_request()
            if replica.loads > self._loads:
                self._loads = replica.loads
                raise Compacted(request.after + 1, 0)
            outcome, changes = read_changes(replica.store, request)
            if replica.store.revision < request.after:
                # the store was replaced, for example by a backup
                raise Compacted(request.after + 1, replica.store.oldest)
            if changes or outcome.error or outcome.revision > request.after:
                for update in course.advance(Reply(0, outcome, changes=changes)):
                    yield update
                if gather is not None:
                    await gather()
                continue
            await replica.wait_for_change(HEARTBEAT_INTERVAL_S)
            idle_s = now_s() - replica.last_received_s
            if idle_s > TIMEOUT_S:
                raise NoAnswer(self._log_error(), may_have_happened=False)
            if idle_s < 2 * HEARTBEAT_INTERVAL_S and replica.store.revision == request.after:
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
        await self._write(_EMPTY_TRANSACTION)

    async def open_session(self) -> int:
        """Open a write session and return its ID. See `Engine.open_session`."""
        return (await self._write(Open())).revision

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Execute a write operation. See `Engine.change`."""
        if problem := operation_error(operation):
            raise GatewayError(problem)
        if identity is None:
            return await self._own_session.change(operation)
        return await self._write(operation, identity)

    async def _write(self, operation: Operation, identity: WriteIdentity = NO_IDENTITY) -> Outcome:
        await self._servers.require()
        if self._replica.has_permanent_error:
            raise GatewayError(self._replica.last_error)
        try:
            outcome = await self._writer.write(operation, identity)
        except NoAnswer as error:
            if reason := self._replica.last_error:
                raise NoAnswer(reason, may_have_happened=error.may_have_happened) from None
            raise
        if outcome.error:
            raise error_from_text(outcome.error)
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
            await asyncio.sleep(LEASE_CHECK_INTERVAL_S)
