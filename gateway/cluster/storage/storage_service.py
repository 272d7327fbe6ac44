"""`StorageService` of the schema, but for Query: keys and values of the site's store."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sized
from typing import Final, Protocol, TypeAlias

from gateway.cluster.storage.calls import Call, ProvisionalRefusal, as_failure
from gateway.cluster.storage.copy import WORD_S, StoreCopy
from gateway.cluster.storage.engine import (
    Compacted,
    Engine,
    NeedsChanged,
    NoLease,
    SessionEnded,
    Update,
    WriteIdentity,
    change_each,
)
from gateway.cluster.storage.entry_messages import (
    FIRST_KEY,
    entry_of,
    fill,
    key_of,
    name_of,
    page_size_of,
    range_of,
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
from gateway.cluster.storage.given_up_copies import GivenUpCopies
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
from gateway.cluster.storage.page_tokens import next_key, token_for
from gateway.cluster.storage.resuming import check_resume, may_be_replaced
from gateway.cluster.storage.sessions import Sessions
from gateway.cluster.storage.writes import ObjectRetention, WritePlan, changed_meanwhile
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Grant, Operation, Outcome, Renew, Revoke
from gateway.core.clock import Clock

PASSED_MAX: Final = 1000  # keys that are not shown, before others have a turn
AHEAD_S: Final = 5.0  # that a watch waits for a revision which the store does not have yet
SILENT_S: Final = 5.0  # without a word of the store a watch ends: another member may know more
_WRITE: Final = "edgegateway.v1.StorageService/Write"
_OLD: Final = messages.FRESHNESS_MAY_BE_OLD
Reading: TypeAlias = Callable[[bytes, int], None]
"""(key, bytes of its value)"""


class StorageService:
    """Reads come from the copy, which has caught up before where the newest is wanted."""

    descriptor: Final = messages.DESCRIPTOR.services_by_name["StorageService"]

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        *,
        clock: Clock,
        replacing: ObjectRetention | None = None,
        reading: Reading | None = None,
        writing: Callable[[bytes], None] | None = None,
        given_up: GivenUpCopies | None = None,
    ) -> None:
        """`replacing`: who looks after objects that are written over. `reading`,
        `writing`: who is told of each key that is read or written."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._reading: Final = reading
        self._given_up: Final = given_up
        self._sessions: Final = Sessions(engine, copy)
        self._leases: Final = Leases(engine, copy)
        self._plans: Final[Callable[[Call], WritePlan]] = lambda call: WritePlan(
            copy, clock=clock, application=call.application.name, replacing=replacing, writing=writing
        )

    # Reading

    async def Read(self, request: messages.ReadRequest, _call: Call) -> messages.ReadResponse:  # noqa: N802
        """As in the schema."""
        copy, name = self._copy, request.key
        key = key_of(name, "key")
        if request.freshness != _OLD:
            await copy.catch_up()
        elif not copy.oldest:
            raise _not_loaded(copy)
        if self._given_up is not None:
            await self._given_up.need(key)
        item = copy.get(key)
        if self._reading is not None:
            self._reading(key, 0 if item is None else len(item.value))
        if item is None:
            raise Failure(REASON_NOT_FOUND, f"there is no key {name}", field="key", found=name)
        response = messages.ReadResponse(revision=copy.revision)
        fill(response.entry, name, item, copy.details(key, item))
        return response

    async def ReadMany(self, request: messages.ReadManyRequest, _call: Call) -> messages.ReadManyResponse:  # noqa: N802
        """As in the schema."""
        copy, names = self._copy, request.keys
        _count(names, READS_MAX, "keys")
        keys = [key_of(name, f"keys[{number}]") for number, name in enumerate(names)]
        await self._prepare(request.freshness)
        if self._given_up is not None:
            await self._given_up.need_each(keys)
        response = messages.ReadManyResponse(revision=copy.revision)
        add, size = response.entries.add, 0
        for name, key in zip(names, keys, strict=True):
            item = copy.get(key)
            if self._reading is not None:
                self._reading(key, 0 if item is None else len(item.value))
            entry = add()
            if item is None:
                entry.address.key = name
            else:
                fill(entry, name, item, copy.details(key, item))
            size += entry.ByteSize()
            if size > ENTRIES_BYTES:  # the SDKs split the call when they see this `expected`
                raise invalid("keys", f"entries of more than {ENTRIES_BYTES} bytes", "fewer keys in one call")
        return response

    async def List(self, request: messages.ListRequest, call: Call) -> messages.ListResponse:  # noqa: N802
        """As in the schema."""
        copy, may_read = self._copy, call.application.may_read
        first, end = range_of(request.range, "range")
        begin = next_key(request.page_token, first, end) if request.page_token else first
        limit = page_size_of(request.page_size)
        await self._prepare(request.freshness)
        if self._given_up is not None:
            await self._given_up.need(begin, end)
        response = messages.ListResponse(revision=copy.revision)
        size = 0
        async for name, key, item in self._shown(begin, end, may_read):
            if len(response.entries) >= limit or size > PAGE_BYTES:
                response.next_page_token = token_for(key, first, end)
                break
            details = None if request.keys_only else copy.details(key, item)
            if self._reading is not None and not request.keys_only:
                self._reading(key, len(item.value))
            entry = response.entries.add()
            fill(entry, name, item, details, keys_only=request.keys_only)
            size += entry.ByteSize()
        return response

    async def _shown(
        self, begin: bytes, end: bytes, may_read: Callable[[str], bool]
    ) -> AsyncIterator[tuple[str, bytes, Item]]:
        """Keys that the application may read. However many others are between them, everybody gets a turn."""
        while True:
            passed = 0
            for key, item in self._copy.range(begin, end):
                if (name := name_of(key)) is not None and may_read(name):
                    yield name, key, item
                elif (passed := passed + 1) == PASSED_MAX:
                    begin = key + b"\0"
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
        """As in the schema."""
        copy, may_read = self._copy, call.application.may_read
        _count(request.ranges, RANGES_MAX, "ranges")
        ranges = [range_of(one, f"ranges[{number}]") for number, one in enumerate(request.ranges)]
        ranges = ranges or [(FIRST_KEY, b"\xff" * 2000)]
        is_resumed = request.HasField("from_revision")
        if not copy.is_loaded or not is_resumed or may_be_replaced(copy, request.from_revision):
            await copy.catch_up()
        if self._given_up is not None:
            for one in ranges:
                await self._given_up.need(*one)
        from_revision = copy.revision + 1
        if is_resumed:
            from_revision = request.from_revision
            if from_revision < 1:
                raise invalid("from_revision", from_revision, "a revision from 1 on")
            check_resume(copy, from_revision)
            await self._await_revision(from_revision)
        yield messages.WatchResponse(revision=from_revision - 1)  # it watches: nothing is missed from here on
        first, end = min(one[0] for one in ranges), max(one[1] for one in ranges)

        def is_shown(key: bytes, name: str) -> bool:
            return any(begin <= key < stop for begin, stop in ranges) and may_read(name)

        now_s = asyncio.get_running_loop().time
        sent_s = now_s()
        try:
            async for update in copy.subscribe(first, end, from_revision=from_revision):
                if is_resumed and copy.replaced_upto:
                    check_resume(copy, from_revision)
                if not update.changes and copy.silent_s() > SILENT_S:  # a word would say that nothing happens
                    text = f"this member has heard nothing of the store for {copy.silent_s():.0f} s"
                    raise Failure(REASON_UNAVAILABLE, text)
                if self._given_up is not None:
                    self._given_up.check_update(update, ranges)
                for response in self._told(update, is_shown, request.keys_only):
                    yield response
                    sent_s = now_s()
                if now_s() - sent_s >= WORD_S:  # only hidden keys change: the client still needs a heartbeat
                    yield messages.WatchResponse(revision=update.revision)
                    sent_s = now_s()
        except Compacted as error:
            raise _compacted(error.oldest) from None

    def _told(
        self,
        update: Update,
        is_shown: Callable[[bytes, str], bool],
        keys_only: bool,  # noqa: FBT001
    ) -> Iterator[messages.WatchResponse]:
        """One message; several where much changed at once; none where nobody may know of it."""
        response, size = messages.WatchResponse(revision=update.revision), 0
        for change in update.changes:
            name = name_of(change.key)
            if name is None or not is_shown(change.key, name):
                continue
            if size > PART_BYTES:
                response.revision, response.is_part = update.revision - 1, True
                yield response
                response, size = messages.WatchResponse(revision=update.revision), 0
            told = self._change(name, change.key, change.item, keys_only)
            response.changes.append(told)
            size += told.ByteSize()
        if response.changes or not update.changes:
            yield response

    def _change(self, name: str, key: bytes, item: Item | None, keys_only: bool) -> messages.Change:  # noqa: FBT001
        if item is None:
            return messages.Change(entry=Entry(address=StorageAddress(key=name)), is_deleted=True)
        details = None if keys_only else self._copy.details(key, item)
        return messages.Change(entry=entry_of(name, item, details, keys_only=keys_only))

    async def _await_revision(self, from_revision: int) -> None:
        """Who names a revision that the store does not have has seen another store."""
        try:
            async with asyncio.timeout(AHEAD_S):
                await self._copy.reach(from_revision - 1)
        except TimeoutError:
            raise Failure(
                REASON_COMPACTED,
                f"from_revision: found {from_revision}, the store is at {self._copy.revision}: it was"
                " replaced by another one. Read anew, and watch from there",
                field="from_revision",
                found=from_revision,
                oldest_revision=self._copy.oldest,
            ) from None

    # Writing

    async def Write(self, request: messages.WriteRequest, call: Call) -> messages.WriteResponse:  # noqa: N802
        """As in the schema."""
        plan = self._plans(call)
        await self._check_leases([request.write], call)
        plan.write(request.write, "write")
        return messages.WriteResponse(revision=(await self._change_store(plan, request, call)).revision)

    async def WriteMany(  # noqa: N802
        self, request: messages.WriteManyRequest, call: Call
    ) -> messages.WriteManyResponse:
        """As in the schema."""
        plan = self._plans(call)
        await self._check_leases(request.writes, call)
        for number, write in enumerate(request.writes):
            plan.write(write, f"writes[{number}]")
        return messages.WriteManyResponse(revision=(await self._change_store(plan, request, call)).revision)

    async def WriteEach(  # noqa: N802
        self, request: messages.WriteEachRequest, call: Call
    ) -> messages.WriteEachResponse:
        """As in the schema."""
        _count(request.writes, WRITES_MAX, "writes")
        plans = [await self._plan_one(write, call) for write in request.writes]
        planned = [one for one in plans if not isinstance(one, Failure)]
        outcomes = iter(
            await change_each(self._engine, [(plan.transaction, identity) for plan, identity in planned])
        )
        response = messages.WriteEachResponse()
        add = response.results.add
        for one in plans:
            result = one if isinstance(one, Failure) else next(outcomes)
            if isinstance(result, Outcome) and result.is_done:
                add().revision = result.revision
            else:
                add().error.CopyFrom((await self._failure_of(one, result)).status())
        return response

    async def _plan_one(
        self, request: messages.WriteRequest, call: Call
    ) -> tuple[WritePlan, WriteIdentity] | Failure:
        try:
            try:
                call.judge(_WRITE, request)
            except ProvisionalRefusal as refusal:
                await refusal.recheck()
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
        """Why a write was not done."""
        if isinstance(plan, Failure):
            return plan
        if isinstance(result, Outcome):
            await self._copy.catch_up()
            return plan[0].changed()
        failure = _refusal_of(result)
        if failure is None:
            raise result
        return failure

    async def Delete(self, request: messages.DeleteRequest, call: Call) -> messages.DeleteResponse:  # noqa: N802
        """As in the schema."""
        plan = self._plans(call)
        if_revision = request.if_revision if request.HasField("if_revision") else None
        plan.delete(request.key, "key", if_revision=if_revision)
        outcome = await self._change_store(plan, request, call)
        return messages.DeleteResponse(
            revision=outcome.revision, was_there=await self._deleted(outcome, plan) > 0
        )

    async def DeleteMany(  # noqa: N802
        self, request: messages.DeleteManyRequest, call: Call
    ) -> messages.DeleteManyResponse:
        """As in the schema."""
        plan = self._plans(call)
        for number, key in enumerate(request.keys):
            plan.delete(key, f"keys[{number}]")
        outcome = await self._change_store(plan, request, call)
        return messages.DeleteManyResponse(
            revision=outcome.revision, count=await self._deleted(outcome, plan)
        )

    async def Transact(  # noqa: N802
        self, request: messages.TransactRequest, call: Call
    ) -> messages.TransactResponse:
        """As in the schema."""
        plan = self._plans(call)
        await self._check_leases([one.write for one in (*request.then, *request.otherwise)], call)
        for number, condition in enumerate(request.conditions):
            plan.expect(condition, f"conditions[{number}]")
        _plan(plan, request.then, "then")
        plan.begin_otherwise()
        _plan(plan, request.otherwise, "otherwise")
        try:
            outcome = await self._execute(plan.transaction, request, call)
        except NeedsChanged:
            await self._copy.catch_up()
            raise plan.denial or changed_meanwhile() from None
        return messages.TransactResponse(held=outcome.is_done, revision=outcome.revision)

    async def _check_leases(self, writes: Iterable[messages.Write], call: Call) -> None:
        await self._leases.check([write.lease for write in writes], call.application.name)

    async def _change_store(self, plan: WritePlan, request: _Identified, call: Call) -> Outcome:
        """All of the plan, or a `Failure`."""
        if not plan.transaction.then:
            raise invalid("request", "nothing", "at least one key")
        outcome = await self._execute(plan.transaction, request, call)
        if not outcome.is_done:
            await self._copy.catch_up()
            raise plan.changed()
        return outcome

    async def _execute(self, operation: Operation, request: _Identified, call: Call) -> Outcome:
        identity = None
        if request.HasField("identity"):
            identity = await self._sessions.identity(request.identity, call.application.name)
        try:
            return await self._engine.change(operation, identity)
        except (NoLease, SessionEnded) as error:
            raise _refusal_of(error) or error from None

    async def _deleted(self, outcome: Outcome, plan: WritePlan) -> int:
        """How many keys of programs went with a write. Their details count for the store too."""
        if not outcome.count:
            return 0
        await self._copy.reach(outcome.revision)
        changes = self._copy.changes_at(outcome.revision)
        if changes is None:  # repeated long after
            return (outcome.count + 1) // 2
        keys = {
            one.key for one in plan.transaction.then
        }  # from a site that leads, several writes come at once
        return sum(
            change.item is None and change.key >= FIRST_KEY and change.key in keys for change in changes
        )

    # Sessions and leases

    async def OpenSession(  # noqa: N802
        self, _request: messages.OpenSessionRequest, call: Call
    ) -> messages.OpenSessionResponse:
        """As in the schema."""
        return messages.OpenSessionResponse(session=await self._sessions.open(call.application.name))

    async def GrantLease(  # noqa: N802
        self, request: messages.GrantLeaseRequest, call: Call
    ) -> messages.GrantLeaseResponse:
        """As in the schema."""
        ttl_ms = request.ttl.ToMilliseconds()
        if not LEASE_MS_MIN <= ttl_ms <= LEASE_MS_MAX:
            raise invalid(
                "ttl", f"{ttl_ms / 1000:g} s", f"{LEASE_MS_MIN // 1000} s to {LEASE_MS_MAX // 1000} s"
            )
        outcome = await self._execute(Grant(ttl_ms), request, call)
        await self._leases.own(outcome.revision, call.application.name)
        return messages.GrantLeaseResponse(lease=outcome.revision)

    async def RenewLeases(  # noqa: N802
        self, request: messages.RenewLeasesRequest, call: Call
    ) -> messages.RenewLeasesResponse:
        """As in the schema."""
        _count(request.leases, LEASES_MAX, "leases")
        lasting = await asyncio.gather(*[self._on_lease(Renew(lease), call) for lease in request.leases])
        ended = [lease for lease, lasts in zip(request.leases, lasting, strict=True) if not lasts]
        return messages.RenewLeasesResponse(ended=ended)

    async def RevokeLeases(  # noqa: N802
        self, request: messages.RevokeLeasesRequest, call: Call
    ) -> messages.RevokeLeasesResponse:
        """As in the schema."""
        _count(request.leases, LEASES_MAX, "leases")
        revisions = await asyncio.gather(*[self._on_lease(Revoke(lease), call) for lease in request.leases])
        return messages.RevokeLeasesResponse(revision=max([self._copy.revision, *revisions]))

    async def _on_lease(self, operation: Renew | Revoke, call: Call) -> int:
        """The store's revision after it; 0 where the application has no such lease."""
        if not await self._leases.is_own(operation.lease, call.application.name):
            return 0
        try:
            return (await self._engine.change(operation)).revision
        except NoLease:
            return 0


class _Identified(Protocol):
    """Requests that can be repeated."""

    @property
    def identity(self) -> IdentityMessage: ...

    def HasField(self, field_name: str) -> bool: ...  # noqa: N802


def _refusal_of(error: BaseException) -> Failure | None:
    """What a client is told of an engine's error; None for a fault of ours."""
    if isinstance(error, NoLease):
        return Failure(REASON_NOT_FOUND, str(error), field="lease")
    return as_failure(error)


def _plan(plan: WritePlan, operations: Iterable[messages.Operation], field: str) -> None:
    for number, operation in enumerate(operations):
        place = f"{field}[{number}]"
        kind = operation.WhichOneof("kind")
        if kind == "write":
            plan.write(operation.write, f"{place}.write", is_conditional=False)
        elif kind == "delete":
            plan.delete(operation.delete, f"{place}.delete")
        else:
            raise invalid(place, "nothing", "a write, or a key to delete")


def _count(given: Sized, most: int, field: str) -> None:
    if len(given) > most:
        raise invalid(field, len(given), f"at most {most} in one call")


def _not_loaded(copy: StoreCopy) -> Failure:
    return Failure(REASON_UNAVAILABLE, f"this member has no copy of the store yet: {copy.trouble}")


def _compacted(oldest: int) -> Failure:
    text = f"what changed is only known from revision {oldest} on: read anew, and watch from there"
    return Failure(REASON_COMPACTED, text, field="from_revision", oldest_revision=oldest)
