"""A storage engine that keeps the keys in the site's etcd."""

from __future__ import annotations

import asyncio
import hashlib
import os
import secrets
from collections.abc import AsyncGenerator
from typing import Final

import grpc
import msgspec

from gateway.api.management.wire import EtcdSettings, Redundancy
from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.keyvalue.queries import RESULT_KEYS_MAX
from gateway.cluster.storage.engine import (
    Gather,
    LeaseNotFoundError,
    NoAnswer,
    PreconditionChangedError,
    RangeResult,
    SessionEndedError,
    Update,
    WriteIdentity,
)
from gateway.cluster.storage.engines.etcd_client import (
    GRANT,
    KEEP_ALIVE,
    RANGE,
    REVOKE,
    TRANSACTION,
    EtcdClient,
    EtcdError,
    EtcdFullError,
    EtcdResponseTooLargeError,
)
from gateway.cluster.storage.engines.etcd_history import History, marker_of
from gateway.cluster.storage.engines.etcd_members import MemberCheck
from gateway.cluster.storage.engines.etcd_watch import watch_etcd
from gateway.cluster.storage.engines.etcd_writes import (
    CachedGuards,
    GuardsChangedError,
    IdempotentChange,
    KeyLockedError,
    Layout,
    Repeated,
    delete_request,
    encode_serial,
    only_deletes,
)
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.storage.internal_session import InternalSession
from gateway.cluster.wire.commands import (
    Close,
    Delete,
    Grant,
    Open,
    Operation,
    Outcome,
    Put,
    Renew,
    Transaction,
    operation_error,
)
from gateway.cluster.wire.files import FileReference
from gateway.cluster.wire.frames import KeyValue
from gateway.core.errors import GatewayError

SESSION_S: Final = 24 * 3600  # a session expires after this long without a write
RENEW_S: Final = 3600.0
SESSIONS_MAX: Final = 10_000  # maximum number of sessions whose last renewal time is tracked
PAGE_S: Final = 0.5  # the time that a page of keys should take
PAGE_BYTES_MIN: Final = 256 << 10  # a smaller page saves no time on any line
_LEASE_EXISTS: Final = "lease already exists"  # matches etcd's error message
_LEASE_BITS: Final = 62


class EtcdEngine:
    """An `Engine` backed by etcd. The caller must `close` it."""

    def __init__(self, settings: EtcdSettings, *, cluster: str) -> None:
        """Create the engine. `cluster` is the name under which the keys are stored in etcd."""
        self._client: Final = EtcdClient(settings)
        self._layout: Final = Layout(cluster)
        self._own_session: Final = InternalSession(self.open_session, self._execute)
        self._renewed_s: Final[dict[int, float]] = {}  # time of the last renewal, by session
        self._unrecorded: Final[dict[tuple[int, int], None]] = {}  # the latest deletions in a full etcd
        self._guards: CachedGuards | None = None
        self._page_keys = RESULT_KEYS_MAX  # the number that the line is expected to carry in `PAGE_S`
        self._history: Final = History(self._client, self._layout, on_restore=self._invalidate_guards)
        self._members: Final = MemberCheck(settings, self._layout.changed)

    def _invalidate_guards(self) -> None:
        self._guards = None

    async def close(self) -> None:
        """Close the connections to etcd."""
        await asyncio.gather(self._client.close(), self._members.close())

    async def redundancy(self) -> Redundancy:
        """Return which members do not serve. See `RedundantEngine`."""
        return await self._members.check()

    # Reading

    async def look(self, first: bytes, end: bytes = b"", *, limit: int = RESULT_KEYS_MAX) -> RangeResult:
        """Read a key or a range of keys. See `Engine.look`."""
        result = await self._read_range(first, end, limit)
        if end and result.changed < result.revision:  # etcd may soon compact the history after `changed`
            try:
                await self._write_marker()
            except EtcdFullError:
                return msgspec.structs.replace(result, changed=self._leave_unmarked(result.revision))
            result = await self._read_range(first, end, limit)
        return result

    def _leave_unmarked(self, revision: int) -> int:
        """Make the watch report a revision that has no marker, and return that revision."""
        self._history.unmarked = max(self._history.unmarked, revision)
        return revision

    async def _read_range(self, first: bytes, end: bytes, limit: int) -> RangeResult:
        """Read one page. If it does not arrive, request fewer keys: the line may be slow instead of dead."""
        layout, now_s = self._layout, asyncio.get_running_loop().time
        while True:
            limit, began_s = max(1, min(limit, self._page_keys)) if end else 1, now_s()
            request = m.RangeRequest(
                first=layout.etcd_key(first),
                end=layout.etcd_key(end) if end else b"",
                limit=limit if end else 0,
            )
            try:
                revision, changed, page = await self._read_with_marker(request)
            except (EtcdResponseTooLargeError, NoAnswer) as error:
                if limit == 1 or (isinstance(error, NoAnswer) and not error.may_have_happened):
                    raise
                self._page_keys = max(1, limit // 32)
                continue
            if len(page.found) == self._page_keys:
                factor = max(PAGE_BYTES_MIN / page.ByteSize(), PAGE_S / max(now_s() - began_s, 0.001))
                self._page_keys = max(1, min(int(limit * min(factor, 4)), RESULT_KEYS_MAX))
            items = [
                KeyValue(
                    item.key[len(layout.etcd_key(b"")) :], item.value, item.changed, item.created, item.lease
                )
                for item in page.found
            ]
            return RangeResult(
                revision,
                tuple(items),
                is_all=not page.has_more,
                changed=changed.found[0].changed if changed.found else 0,
            )

    async def _read_with_marker(
        self, request: m.RangeRequest
    ) -> tuple[int, m.RangeResponse, m.RangeResponse]:
        """Return the current revision, and the marker and a range at that revision."""
        marker = m.RangeRequest(first=self._layout.changed)
        steps = [m.Step(range=marker), m.Step(range=request)]
        may_repeat = request.limit <= 1
        try:
            response = await self._client.request(
                TRANSACTION, m.TransactionRequest(then=steps), may_repeat=may_repeat
            )
        except EtcdFullError:  # etcd 3.4 then rejects even a transaction that only reads
            page = await self._client.request(RANGE, request, may_repeat=may_repeat)
            marker.revision = page.header.revision
            return marker.revision, await self._client.request(RANGE, marker), page
        return response.header.revision, response.steps[0].range, response.steps[1].range

    async def confirm(self) -> int:
        """Return the current revision. See `Engine.confirm`.

        If the last change in etcd was not a write by this cluster (a lease expired, for example), write the
        marker key first.
        """
        checkpoint = self._history.checkpoint()
        response = await self._client.request(RANGE, m.RangeRequest(first=self._layout.changed))
        revision = response.header.revision
        if not await checkpoint.check(revision, marker_of(response)):
            raise NoAnswer(
                "etcd was restored and its keys have not been reloaded yet", may_have_happened=False
            )
        if response.found and response.found[0].changed == revision:
            return revision
        try:
            return await self._write_marker()
        except EtcdFullError:
            return self._leave_unmarked(revision)

    async def _write_marker(self) -> int:
        steps = [m.Step(put=m.PutRequest(key=self._layout.changed, value=os.urandom(8)))]
        return (await self._client.request(TRANSACTION, m.TransactionRequest(then=steps))).header.revision

    def watch(
        self,
        first: bytes,
        end: bytes,
        *,
        from_revision: int,
        gather: Gather | None = None,  # noqa: ARG002 - etcd pushes changes without being polled
    ) -> AsyncGenerator[Update, None]:
        """Yield the changes to a range of keys. See `Engine.watch`."""
        return watch_etcd(self._client, self._layout, self._history, first, end, from_revision=from_revision)

    def is_reconnecting(self) -> bool:
        """Return whether the watch is interrupted. See `ReconnectingEngine`."""
        return self._history.is_interrupted

    async def read_file(self, reference: FileReference, _offset: int, _count: int) -> bytes:
        """Raise `NoAnswer`: `gateway cluster put --file` uploads to the embedded store, so etcd holds no
        files.
        """
        text = f"file content {reference.digest} is not available: this process stores its keys in etcd"
        raise NoAnswer(text, may_have_happened=False)

    # Writing

    async def probe(self) -> None:
        """Check that etcd accepts writes. See `Engine.probe`.

        A write whose condition is never true needs the same quorum, permissions and free space as a real one.
        """
        never = m.Compare(
            result=m.Compare.LESS, target=m.Compare.VERSION, key=self._layout.changed, version=0
        )
        step = m.Step(put=m.PutRequest(key=self._layout.changed))
        await self._client.request(TRANSACTION, m.TransactionRequest(compares=[never], then=[step]))

    async def open_session(self) -> int:
        """Open a write session and return its ID. See `Engine.open_session`.

        A full etcd cannot store a session. The ID then serves for deletions, and ends once etcd has space.
        """
        try:
            session = (await self._client.request(GRANT, m.GrantRequest(ttl_s=SESSION_S))).lease
            put = m.PutRequest(key=self._layout.session(session), value=encode_serial(0), lease=session)
            await self._client.request(TRANSACTION, m.TransactionRequest(then=[m.Step(put=put)]))
        except EtcdFullError:
            session = 1 + secrets.randbits(_LEASE_BITS)
        self._renewed_s[session] = asyncio.get_running_loop().time()
        return session

    async def change(self, operation: Operation, identity: WriteIdentity | None = None) -> Outcome:
        """Execute a write operation. See `Engine.change`.

        Keys that are deleted by revoking a lease are not counted in the outcome.
        """
        if problem := operation_error(operation):
            raise GatewayError(problem)
        if identity is None:
            return await self._own_session.change(operation)
        return await self._execute(operation, identity)

    async def _execute(self, operation: Operation, identity: WriteIdentity) -> Outcome:
        if isinstance(operation, Put | Delete | Transaction):
            return await self._write(operation, identity)
        if isinstance(operation, Grant):
            return Outcome(await self._grant(operation, identity))
        if isinstance(operation, Open):
            return Outcome(await self.open_session())
        lease = operation.session if isinstance(operation, Close) else operation.lease
        return Outcome(await (self._renew(lease) if isinstance(operation, Renew) else self._revoke(lease)))

    async def _write(self, operation: Put | Delete | Transaction, identity: WriteIdentity) -> Outcome:
        if (identity.session, identity.serial) in self._unrecorded:
            raise SessionEndedError("etcd was full, so it has no record of this deletion")
        await self._keep_session_alive(identity.session)
        is_recorded = True
        while True:
            cached_guards = self._guards
            guards = cached_guards or await self._load_guards()
            change = IdempotentChange(self._layout, operation, identity, guards, is_recorded=is_recorded)
            checkpoint = self._history.checkpoint()
            try:
                response = await self._client.request(TRANSACTION, change.request, may_repeat=is_recorded)
                # After a restore, the stale local copy must not appear to contain this write.
                await checkpoint.check(response.header.revision)
                outcome = change.outcome(response)
            except (GuardsChangedError, KeyLockedError, PreconditionChangedError) as error:
                if cached_guards is None and not isinstance(error, GuardsChangedError):
                    raise
                self._guards = None  # keys may have been locked or unlocked in the meantime
                continue
            except EtcdFullError:
                if not is_recorded or not only_deletes(operation):
                    raise
                is_recorded = False
                continue
            except NoAnswer as error:
                if not is_recorded and error.may_have_happened:
                    self._forbid_retry(identity)
                raise
            except EtcdError as error:
                # a lease is the only thing that a write can fail to find
                if error.code is grpc.StatusCode.NOT_FOUND:
                    raise LeaseNotFoundError(f"lease not found: {error.reason}") from None
                raise
            if not is_recorded:
                self._forbid_retry(identity)
                self._leave_unmarked(outcome.revision)
            return await self._count(change, outcome) if isinstance(outcome, Repeated) else outcome

    def _forbid_retry(self, identity: WriteIdentity) -> None:
        self._own_session.forget(identity.session)  # the deletion has ended it
        self._unrecorded[identity.session, identity.serial] = None
        if len(self._unrecorded) > SESSIONS_MAX:
            del self._unrecorded[next(iter(self._unrecorded))]

    async def _load_guards(self) -> CachedGuards:
        first, end = self._layout.etcd_key(GUARDS), self._layout.etcd_key(GUARDS_END)
        response = await self._client.request(RANGE, m.RangeRequest(first=first, end=end))
        guards = [(item.key[len(self._layout.etcd_key(b"")) :], item.value) for item in response.found]
        self._guards = CachedGuards(guards, response.header.revision)
        return self._guards

    async def _count(self, change: IdempotentChange, repeated: Repeated) -> Outcome:
        """Return the outcome of a repeated change, counting the keys that it set and deleted.

        The count is based on the revision before the change. If that has been compacted, each operation
        counts as one key.
        """
        operations = change.operations(is_done=repeated.is_done)
        steps = [
            m.Step(
                range=m.RangeRequest(
                    first=at.first, end=at.end, revision=repeated.revision - 1, is_only_count=True
                )
            )
            for at in (
                delete_request(self._layout, operation)
                for operation in operations
                if isinstance(operation, Delete)
            )
        ]
        count = len(operations)
        if steps:
            try:
                response = await self._client.request(TRANSACTION, m.TransactionRequest(then=steps))
                count += sum(step.range.count for step in response.steps) - len(steps)
            except EtcdError as error:
                if error.code is not grpc.StatusCode.OUT_OF_RANGE:
                    raise
        return Outcome(repeated.revision, is_done=repeated.is_done, count=count)

    async def _keep_session_alive(self, session: int) -> None:
        """Renew the session's lease when it is due, so that the session lasts as long as it is used for
        writes.
        """
        now_s = asyncio.get_running_loop().time()
        if now_s - self._renewed_s.get(session, -RENEW_S) >= RENEW_S:
            if len(self._renewed_s) >= SESSIONS_MAX:
                self._renewed_s.clear()
            self._renewed_s[session] = now_s
            await self._client.request_stream(KEEP_ALIVE, m.LeaseRequest(lease=session))

    # Leases

    async def _grant(self, grant: Grant, identity: WriteIdentity) -> int:
        """Grant a lease and return its ID. The same write identity always yields the same lease."""
        name = b"%d/%d" % (identity.session, identity.serial)
        number = (
            int.from_bytes(hashlib.sha256(self._layout.etcd_key(name)).digest()[:8], "big")
            >> 64 - _LEASE_BITS
        )
        try:
            await self._client.request(GRANT, m.GrantRequest(ttl_s=-(-grant.ttl_ms // 1000), lease=number))
        except EtcdError as error:
            if _LEASE_EXISTS not in error.reason:
                raise
        return number

    async def _renew(self, lease: int) -> int:
        response = await self._client.request_stream(KEEP_ALIVE, m.LeaseRequest(lease=lease))
        if response.ttl_s <= 0:
            raise LeaseNotFoundError(f"lease {lease} not found")
        return response.header.revision

    async def _revoke(self, lease: int) -> int:
        try:
            return (await self._client.request(REVOKE, m.LeaseRequest(lease=lease))).header.revision
        except EtcdError as error:
            if error.code is grpc.StatusCode.NOT_FOUND:
                raise LeaseNotFoundError(f"lease {lease} not found") from None
            raise
