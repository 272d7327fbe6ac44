"""The gRPC `StorageService`, except `Query`: reads, writes and watches on the site's store."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sized
from typing import Final, Protocol, TypeAlias

from gateway.cluster.storage.copy import HEARTBEAT_S, StoreCopy
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import (
    Compacted,
    Engine,
    LeaseNotFoundError,
    PreconditionChangedError,
    SessionEndedError,
    Update,
    WriteIdentity,
    change_each,
)
from gateway.cluster.storage.entry_messages import (
    FIRST_KEY,
    build_entry,
    decode_key,
    encode_key,
    fill,
    page_size_of,
    range_bounds,
)
from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.entry_pb2 import Entry, StorageAddress
from gateway.cluster.storage.generated.entry_pb2 import WriteIdentity as IdentityMessage
from gateway.cluster.storage.generated.error_pb2 import (
    REASON_COMPACTED,
    REASON_NOT_FOUND,
    REASON_UNAVAILABLE,
)
from gateway.cluster.storage.leases import Leases
from gateway.cluster.storage.limits import (
    ENTRIES_BYTES,
    LEASE_MS_MAX,
    LEASE_MS_MIN,
    LEASES_MAX,
    PAGE_BYTES,
    PART_BYTES,
    RANGES_MAX,
    READS_MAX,
    WRITES_MAX,
)
from gateway.cluster.storage.paused_copies import mark_page
from gateway.cluster.storage.resuming import check_resume, may_be_replaced
from gateway.cluster.storage.rpc.calls import Call, ProvisionalRejectionError, as_failure
from gateway.cluster.storage.search.page_tokens import next_key, token_for
from gateway.cluster.storage.sessions import Sessions
from gateway.cluster.storage.writes import ObjectRetention, WritePlan, concurrent_change_failure
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Grant, Operation, Outcome, Renew, Revoke
from gateway.core.clock import Clock

SKIPPED_MAX: Final = 1000  # hidden keys skipped before yielding to the event loop
AHEAD_S: Final = 5.0  # how long a watch waits for a revision that the store does not have yet
# a watch ends after this long without store contact; another member may be current
CONTACT_TIMEOUT_S: Final = 5.0
_WRITE: Final = "edgegateway.v1.StorageService/Write"
_OLD: Final = messages.FRESHNESS_MAY_BE_OLD
ReadCallback: TypeAlias = Callable[[bytes, int], None]
"""A callback for each key read: (key, size of its value in bytes)."""


class StorageService:
    """Implements the gRPC `StorageService`.

    Reads use the copy, which first catches up unless stale data is allowed.
    """

    descriptor: Final = messages.DESCRIPTOR.services_by_name["StorageService"]

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        *,
        clock: Clock,
        replacing: ObjectRetention | None = None,
        reading: ReadCallback | None = None,
        writing: Callable[[bytes], None] | None = None,
        dropped_copies: DroppedCopies | None = None,
    ) -> None:
        """Initialise the service. `replacing` handles the retention of overwritten objects.

        `reading` and `writing` are called for each key that is read or written.
        """
        self._engine: Final = engine
        self._copy: Final = copy
        self._on_read: Final = reading
        self._dropped_copies: Final = dropped_copies
        self._sessions: Final = Sessions(engine, copy)
        self._leases: Final = Leases(engine, copy)
        self._plans: Final[Callable[[Call], WritePlan]] = lambda call: WritePlan(
            copy, clock=clock, application=call.application.name, replacing=replacing, writing=writing
        )

    # Reading

    async def Read(self, request: messages.ReadRequest, _call: Call) -> messages.ReadResponse:  # noqa: N802
        """Return the entry of one key."""
        copy, name = self._copy, request.key
        key = encode_key(name, "key")
        if request.freshness != _OLD:
            await copy.catch_up()
        elif not copy.oldest:
            raise _not_loaded(copy)
        if self._dropped_copies is not None:
            await self._dropped_copies.ensure_readable([key])
        item = copy.get(key)
        if self._on_read is not None:
            self._on_read(key, 0 if item is None else len(item.value))
        if item is None:
            raise Failure(REASON_NOT_FOUND, f"key {name} not found", field="key", found=name)
        response = messages.ReadResponse(revision=copy.revision)
        fill(response.entry, name, item, copy.details(key, item))
        if self._dropped_copies is not None:
            self._dropped_copies.paused.mark([response.entry])
        return response

    async def ReadMany(self, request: messages.ReadManyRequest, _call: Call) -> messages.ReadManyResponse:  # noqa: N802
        """Return the entries of several keys at one revision."""
        copy, names = self._copy, request.keys
        _check_count(names, READS_MAX, "keys")
        keys = [encode_key(name, f"keys[{number}]") for number, name in enumerate(names)]
        await self._prepare(request.freshness)
        if self._dropped_copies is not None:
            await self._dropped_copies.ensure_readable(keys)
        response = messages.ReadManyResponse(revision=copy.revision)
        add, size = response.entries.add, 0
        for name, key in zip(names, keys, strict=True):
            item = copy.get(key)
            if self._on_read is not None:
                self._on_read(key, 0 if item is None else len(item.value))
            entry = add()
            if item is None:
                entry.address.key = name
            else:
                fill(entry, name, item, copy.details(key, item))
            size += entry.ByteSize()
            if size > ENTRIES_BYTES:  # the SDKs split the call when they see this `expected`
                raise invalid("keys", f"entries of more than {ENTRIES_BYTES} bytes", "fewer keys in one call")
        if self._dropped_copies is not None:
            self._dropped_copies.paused.mark(response.entries)
        return response

    async def List(self, request: messages.ListRequest, call: Call) -> messages.ListResponse:  # noqa: N802
        """Return one page of the readable entries in a key range."""
        copy, may_read = self._copy, call.application.may_read
        first, end = range_bounds(request.range, "range")
        start = next_key(request.page_token, first, end) if request.page_token else first
        limit = page_size_of(request.page_size)
        await self._prepare(request.freshness)
        error = (
            None if self._dropped_copies is None else await self._dropped_copies.ensure_current(start, end)
        )
        response = messages.ListResponse(revision=copy.revision)
        size = 0
        async for name, key, item in self._visible_items(start, end, may_read):
            if len(response.entries) >= limit or size > PAGE_BYTES:
                response.next_page_token = token_for(key, first, end)
                break
            details = None if request.keys_only else copy.details(key, item)
            if self._on_read is not None and not request.keys_only:
                self._on_read(key, len(item.value))
            entry = response.entries.add()
            fill(entry, name, item, details, keys_only=request.keys_only)
            size += entry.ByteSize()
        mark_page(response, error)
        return response

    async def _visible_items(
        self, start: bytes, end: bytes, may_read: Callable[[str], bool]
    ) -> AsyncIterator[tuple[str, bytes, Item]]:
        """Yield the keys that the application may read.

        Long runs of hidden keys do not block the event loop.
        """
        while True:
            skipped = 0
            for key, item in self._copy.range(start, end):
                if (name := decode_key(key)) is not None and may_read(name):
                    yield name, key, item
                elif (skipped := skipped + 1) == SKIPPED_MAX:
                    start = key + b"\0"
                    break
            else:
                return
            await asyncio.sleep(0)

    async def _prepare(self, freshness: messages.Freshness) -> None:
        if freshness != _OLD:
            await self._copy.catch_up()
        elif not self._copy.is_loaded:
            raise _not_loaded(self._copy)

    # Watching

    async def Watch(  # noqa: N802
        self, request: messages.WatchRequest, call: Call
    ) -> AsyncIterator[messages.WatchResponse]:
        """Stream the changes to the readable keys in the requested ranges."""
        copy, may_read = self._copy, call.application.may_read
        _check_count(request.ranges, RANGES_MAX, "ranges")
        ranges = [
            range_bounds(key_range, f"ranges[{number}]") for number, key_range in enumerate(request.ranges)
        ]
        ranges = ranges or [(FIRST_KEY, b"\xff" * 2000)]
        is_resumed = request.HasField("from_revision")
        if not copy.is_loaded or not is_resumed or may_be_replaced(copy, request.from_revision):
            await copy.catch_up()
        await self._require_current(ranges)
        from_revision = copy.revision + 1
        if is_resumed:
            from_revision = request.from_revision
            if from_revision < 1:
                raise invalid("from_revision", from_revision, "a revision of 1 or more")
            check_resume(copy, from_revision)
            await self._await_revision(from_revision)
        # the watch is established and misses nothing from here on
        yield messages.WatchResponse(revision=from_revision - 1)
        first, end = min(key_range[0] for key_range in ranges), max(key_range[1] for key_range in ranges)

        def is_visible(key: bytes, name: str) -> bool:
            return any(start <= key < stop for start, stop in ranges) and may_read(name)

        now_s = asyncio.get_running_loop().time
        sent_s = checked_s = now_s()
        try:
            async for update in copy.subscribe(first, end, from_revision=from_revision):
                if is_resumed and copy.replaced_upto:
                    check_resume(copy, from_revision)
                if not update.changes and copy.seconds_since_contact() > CONTACT_TIMEOUT_S:
                    # a heartbeat would imply no changes
                    text = (
                        "this member has had no contact with the store "
                        f"for {copy.seconds_since_contact():.0f} s"
                    )
                    raise Failure(REASON_UNAVAILABLE, text)
                if self._dropped_copies is not None:
                    self._dropped_copies.check_update(update, ranges)
                if now_s() - checked_s >= HEARTBEAT_S:
                    await self._require_current(ranges)
                    checked_s = now_s()
                for response in self._watch_responses(update, is_visible, request.keys_only):
                    yield response
                    sent_s = now_s()
                if now_s() - sent_s >= HEARTBEAT_S:
                    # only hidden keys change: the client still needs a heartbeat
                    yield messages.WatchResponse(revision=update.revision)
                    sent_s = now_s()
        except Compacted as error:
            raise _compacted_failure(error.oldest) from None

    async def _require_current(self, ranges: Iterable[tuple[bytes, bytes]]) -> None:
        """Fetch what a watch would miss in a paused copy, or raise: its silence cannot be marked."""
        for key_range in ranges:
            if self._dropped_copies and (error := await self._dropped_copies.ensure_current(*key_range)):
                raise error

    def _watch_responses(
        self,
        update: Update,
        is_visible: Callable[[bytes, str], bool],
        keys_only: bool,  # noqa: FBT001
    ) -> Iterator[messages.WatchResponse]:
        """Yield the responses for one update: several if it is large, and none if all its
        changes are hidden.
        """
        response, size = messages.WatchResponse(revision=update.revision), 0
        for change in update.changes:
            name = decode_key(change.key)
            if name is None or not is_visible(change.key, name):
                continue
            if size > PART_BYTES:
                response.revision, response.is_part = update.revision - 1, True
                yield response
                response, size = messages.WatchResponse(revision=update.revision), 0
            message = self._change(name, change.key, change.item, keys_only)
            response.changes.append(message)
            size += message.ByteSize()
        if response.changes or not update.changes:
            yield response

    def _change(self, name: str, key: bytes, item: Item | None, keys_only: bool) -> messages.Change:  # noqa: FBT001
        if item is None:
            return messages.Change(entry=Entry(address=StorageAddress(key=name)), is_deleted=True)
        details = None if keys_only else self._copy.details(key, item)
        return messages.Change(entry=build_entry(name, item, details, keys_only=keys_only))

    async def _await_revision(self, from_revision: int) -> None:
        """Wait for the revision before `from_revision`.

        If it never comes, the client has seen a different store.
        """
        try:
            async with asyncio.timeout(AHEAD_S):
                await self._copy.wait_for_revision(from_revision - 1)
        except TimeoutError:
            raise Failure(
                REASON_COMPACTED,
                f"from_revision: found {from_revision}, but the store is at {self._copy.revision}: it has "
                "been replaced. Read the keys again, and watch from there",
                field="from_revision",
                found=from_revision,
                oldest_revision=self._copy.oldest,
            ) from None

    # Writing

    async def Write(self, request: messages.WriteRequest, call: Call) -> messages.WriteResponse:  # noqa: N802
        """Write one key."""
        plan = self._plans(call)
        await self._check_leases([request.write], call)
        plan.write(request.write, "write")
        return messages.WriteResponse(revision=(await self._change_store(plan, request, call)).revision)

    async def WriteMany(  # noqa: N802
        self, request: messages.WriteManyRequest, call: Call
    ) -> messages.WriteManyResponse:
        """Write several keys atomically."""
        plan = self._plans(call)
        await self._check_leases(request.writes, call)
        for number, write in enumerate(request.writes):
            plan.write(write, f"writes[{number}]")
        return messages.WriteManyResponse(revision=(await self._change_store(plan, request, call)).revision)

    async def WriteEach(  # noqa: N802
        self, request: messages.WriteEachRequest, call: Call
    ) -> messages.WriteEachResponse:
        """Execute several independent writes and return the result of each."""
        _check_count(request.writes, WRITES_MAX, "writes")
        plans = [await self._plan_request(write, call) for write in request.writes]
        planned = [prepared for prepared in plans if not isinstance(prepared, Failure)]
        outcomes = iter(
            await change_each(self._engine, [(plan.transaction, identity) for plan, identity in planned])
        )
        response = messages.WriteEachResponse()
        add = response.results.add
        for prepared in plans:
            result = prepared if isinstance(prepared, Failure) else next(outcomes)
            if isinstance(result, Outcome) and result.is_done:
                add().revision = result.revision
            else:
                failure = await self._failure_of(prepared, result)
                call.record_failure(failure)
                add().error.CopyFrom(failure.status())
        return response

    async def _plan_request(
        self, request: messages.WriteRequest, call: Call
    ) -> tuple[WritePlan, WriteIdentity] | Failure:
        try:
            try:
                call.authorise(_WRITE, request)
            except ProvisionalRejectionError as rejection:
                await rejection.recheck()
            if request.write.lease:
                await self._check_leases([request.write], call)
            plan = self._plans(call)
            plan.write(request.write, "write")
            return plan, await self._sessions.identity(request.identity, call.application.name)
        except Failure as failure:
            return failure

    async def _failure_of(
        self, plan: tuple[WritePlan, WriteIdentity] | Failure, result: Outcome | BaseException
    ) -> Failure:
        """Return the `Failure` for a write that was not executed."""
        if isinstance(plan, Failure):
            return plan
        if isinstance(result, Outcome):
            await self._copy.catch_up()
            return plan[0].conflict_failure()
        failure = _engine_failure(result)
        if failure is None:
            raise result
        return failure

    async def Delete(self, request: messages.DeleteRequest, call: Call) -> messages.DeleteResponse:  # noqa: N802
        """Delete one key, optionally only at a given revision."""
        plan = self._plans(call)
        if_revision = request.if_revision if request.HasField("if_revision") else None
        plan.delete(request.key, "key", if_revision=if_revision)
        outcome = await self._change_store(plan, request, call)
        return messages.DeleteResponse(
            revision=outcome.revision, was_there=await self._count_deleted(outcome, plan) > 0
        )

    async def DeleteMany(  # noqa: N802
        self, request: messages.DeleteManyRequest, call: Call
    ) -> messages.DeleteManyResponse:
        """Delete several keys atomically."""
        plan = self._plans(call)
        for number, key in enumerate(request.keys):
            plan.delete(key, f"keys[{number}]")
        outcome = await self._change_store(plan, request, call)
        return messages.DeleteManyResponse(
            revision=outcome.revision, count=await self._count_deleted(outcome, plan)
        )

    async def Transact(  # noqa: N802
        self, request: messages.TransactRequest, call: Call
    ) -> messages.TransactResponse:
        """Check the conditions, and atomically execute either the `then` or the `otherwise` operations."""
        plan = self._plans(call)
        await self._check_leases([operation.write for operation in (*request.then, *request.otherwise)], call)
        for number, condition in enumerate(request.conditions):
            plan.expect(condition, f"conditions[{number}]")
        _plan(plan, request.then, "then")
        plan.start_otherwise()
        _plan(plan, request.otherwise, "otherwise")
        try:
            outcome = await self._execute(plan.transaction, request, call)
        except PreconditionChangedError:
            await self._copy.catch_up()
            raise plan.denial or concurrent_change_failure() from None
        return messages.TransactResponse(held=outcome.is_done, revision=outcome.revision)

    async def _check_leases(self, writes: Iterable[messages.Write], call: Call) -> None:
        await self._leases.check([write.lease for write in writes], call.application.name)

    async def _change_store(self, plan: WritePlan, request: _Identified, call: Call) -> Outcome:
        """Execute the whole plan atomically, or raise `Failure`."""
        if not plan.transaction.then:
            raise invalid("request", "nothing", "at least one key")
        outcome = await self._execute(plan.transaction, request, call)
        if not outcome.is_done:
            await self._copy.catch_up()
            raise plan.conflict_failure()
        return outcome

    async def _execute(self, operation: Operation, request: _Identified, call: Call) -> Outcome:
        identity = None
        if request.HasField("identity"):
            identity = await self._sessions.identity(request.identity, call.application.name)
        try:
            return await self._engine.change(operation, identity)
        except (LeaseNotFoundError, SessionEndedError) as error:
            raise _engine_failure(error) or error from None

    async def _count_deleted(self, outcome: Outcome, plan: WritePlan) -> int:
        """Return the number of application keys that a write deleted.

        The store's count includes their metadata keys.
        """
        if not outcome.count:
            return 0
        await self._copy.wait_for_revision(outcome.revision)
        changes = self._copy.changes_at(outcome.revision)
        if changes is None:  # a late retry: the changes are no longer retained
            return (outcome.count + 1) // 2
        # a leading site can send several writes in one revision
        keys = {operation.key for operation in plan.transaction.then}
        return sum(
            change.item is None and change.key >= FIRST_KEY and change.key in keys for change in changes
        )

    # Sessions and leases

    async def OpenSession(  # noqa: N802
        self, _request: messages.OpenSessionRequest, call: Call
    ) -> messages.OpenSessionResponse:
        """Open a session for idempotent writes."""
        return messages.OpenSessionResponse(session=await self._sessions.open(call.application.name))

    async def GrantLease(  # noqa: N802
        self, request: messages.GrantLeaseRequest, call: Call
    ) -> messages.GrantLeaseResponse:
        """Grant the application a lease with the requested time to live."""
        ttl_ms = request.ttl.ToMilliseconds()
        if not LEASE_MS_MIN <= ttl_ms <= LEASE_MS_MAX:
            raise invalid(
                "ttl", f"{ttl_ms / 1000:g} s", f"{LEASE_MS_MIN // 1000} s to {LEASE_MS_MAX // 1000} s"
            )
        outcome = await self._execute(Grant(ttl_ms), request, call)
        await self._leases.set_owner(outcome.revision, call.application.name)
        return messages.GrantLeaseResponse(lease=outcome.revision)

    async def RenewLeases(  # noqa: N802
        self, request: messages.RenewLeasesRequest, call: Call
    ) -> messages.RenewLeasesResponse:
        """Renew the application's leases and return those that have ended."""
        _check_count(request.leases, LEASES_MAX, "leases")
        lasting = await asyncio.gather(*[self._on_lease(Renew(lease), call) for lease in request.leases])
        ended = [lease for lease, lasts in zip(request.leases, lasting, strict=True) if not lasts]
        return messages.RenewLeasesResponse(ended=ended)

    async def RevokeLeases(  # noqa: N802
        self, request: messages.RevokeLeasesRequest, call: Call
    ) -> messages.RevokeLeasesResponse:
        """Revoke the application's leases."""
        _check_count(request.leases, LEASES_MAX, "leases")
        revisions = await asyncio.gather(*[self._on_lease(Revoke(lease), call) for lease in request.leases])
        return messages.RevokeLeasesResponse(revision=max([self._copy.revision, *revisions]))

    async def _on_lease(self, operation: Renew | Revoke, call: Call) -> int:
        """Renew or revoke a lease.

        Return the store's new revision, or 0 if the application has no such lease.
        """
        if not await self._leases.is_owned_by(operation.lease, call.application.name):
            return 0
        try:
            return (await self._engine.change(operation)).revision
        except LeaseNotFoundError:
            return 0


class _Identified(Protocol):
    """A request with a write identity, which can be retried safely."""

    @property
    def identity(self) -> IdentityMessage: ...

    def HasField(self, field_name: str) -> bool: ...  # noqa: N802


def _engine_failure(error: BaseException) -> Failure | None:
    """Return the `Failure` to report to the client for an engine error, or None for an internal error."""
    if isinstance(error, LeaseNotFoundError):
        return Failure(REASON_NOT_FOUND, str(error), field="lease")
    return as_failure(error)


def _plan(plan: WritePlan, operations: Iterable[messages.Operation], field: str) -> None:
    for number, operation in enumerate(operations):
        field_path = f"{field}[{number}]"
        kind = operation.WhichOneof("kind")
        if kind == "write":
            plan.write(operation.write, f"{field_path}.write", is_conditional=False)
        elif kind == "delete":
            plan.delete(operation.delete, f"{field_path}.delete")
        else:
            raise invalid(field_path, "nothing", "a write, or a key to delete")


def _check_count(items: Sized, most: int, field: str) -> None:
    if len(items) > most:
        raise invalid(field, len(items), f"at most {most} in one call")


def _not_loaded(copy: StoreCopy) -> Failure:
    return Failure(REASON_UNAVAILABLE, f"this member has no copy of the store yet: {copy.error}")


def _compacted_failure(oldest: int) -> Failure:
    text = f"changes are only retained from revision {oldest}: read the keys again, and watch from there"
    return Failure(REASON_COMPACTED, text, field="from_revision", oldest_revision=oldest)
