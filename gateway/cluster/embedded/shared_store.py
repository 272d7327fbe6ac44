"""The reserved part of the store, in which the gateways of a cluster share their own state."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncGenerator, Callable, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from gateway.aio.tasks.waiting import set_result_unless_done
from gateway.cluster.consensus.strategy import Kind, Record
from gateway.cluster.keyvalue.reserved_keys import RESERVED
from gateway.cluster.keyvalue.store import Lease, Store
from gateway.cluster.server.member import Member
from gateway.cluster.server.requests import Rejection, RequestResult, UnknownOutcome
from gateway.cluster.service import CLIENTS_GROUP, ClusterMember
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import (
    Check,
    Delete,
    Grant,
    Outcome,
    Put,
    Renew,
    Revoke,
    Transaction,
    decode_request,
)
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 3.0
_START_POLL_S: Final = 0.5


class StoreUnavailableError(GatewayError):
    """A majority has not confirmed a request. With `is_unknown`, it may have been applied, or still be."""

    def __init__(self, reason: str, *, is_unknown: bool = False) -> None:
        super().__init__(reason)
        self.is_unknown: Final = is_unknown


class SharedStore:
    """Access to the reserved keys through this gateway's member. All keys are relative to `RESERVED`.

    Reads use the local copy. It may lag, even behind this gateway's own commits, and after a start it may be
    empty or old: call `sync` before concluding anything from it. Clients can read these keys, so they must
    hold no secret.
    """

    def __init__(self, service: Callable[[], ClusterMember | None], clock: Clock) -> None:
        self._service: Final = service
        self._clock: Final = clock
        self._empty: Final = Store()

    @property
    def _copy(self) -> Store:
        service = self._service()
        member = None if service is None else service.node.members.get(CLIENTS_GROUP)
        return self._empty if member is None else member.store

    @property
    def revision(self) -> int:
        """The revision of the local copy. Renewing a lease does not advance it."""
        return self._copy.revision

    @property
    def is_member_running(self) -> bool:
        """Whether this gateway's member runs. If not, it has no connection to any other member."""
        return (service := self._service()) is not None and not service.failure

    def get(self, key: bytes) -> Item | None:
        """Return the local copy of a key."""
        return self._copy.get(RESERVED + key)

    def items(self, prefix: bytes) -> dict[bytes, Item]:
        """Return the local copies of the keys with a prefix, in order."""
        entries = self._copy.range(RESERVED + prefix, end_of(RESERVED + prefix), limit=sys.maxsize)
        return {key.removeprefix(RESERVED): item for key, item in entries}

    async def unapplied(self, prefix: bytes) -> dict[bytes, bytes]:
        """Return the values of the keys with a prefix in the part of the local log that is not applied.

        Only a majority could tell which of them were committed. The caller must limit the wait.
        """
        service = self._service()
        if service is None or (member := service.node.members.get(CLIENTS_GROUP)) is None:
            return {}
        results: asyncio.Queue[list[Record]] = asyncio.Queue()
        first, last = member.store.applied_index + 1, member.strategy.audit().durable
        service.read_log(CLIENTS_GROUP, first, last, sys.maxsize, results.put_nowait)
        return {
            change.key.removeprefix(RESERVED): change.value
            for record in await results.get()
            if record.kind == Kind.COMMAND and RESERVED + prefix in record.data
            if isinstance(operation := decode_request(record.data).operation, Transaction)
            for change in operation.then
            if isinstance(change, Put) and change.key.startswith(RESERVED + prefix)
        }

    def lease(self, number: int) -> Lease | None:
        """Return the local copy of a lease."""
        return self._copy.leases().get(number)

    async def watch(self, prefix: bytes) -> AsyncGenerator[dict[bytes, Item | None], None]:
        """Yield the keys with a prefix, and then those that change in the local copy. None is a deletion.

        A slow consumer gets only the latest item of each key. No batch is empty.
        """
        while True:  # the member may not exist yet, so there is no event to wait for
            if (service := self._service()) is not None and self._copy is not self._empty:
                break
            await asyncio.sleep(_START_POLL_S)
        listener = service.channels.replicate.open()
        existing: set[bytes] = set()
        revision = -1
        try:
            while True:
                batch = self._changes(prefix, revision, existing)
                revision = self.revision
                existing.update(batch)
                existing.difference_update(key for key, item in batch.items() if item is None)
                if batch:
                    yield batch
                await listener.next_event()
        finally:
            service.channels.replicate.close(listener)

    def _changes(self, prefix: bytes, after: int, existing: set[bytes]) -> dict[bytes, Item | None]:
        changes = self._copy.changes_after(after)
        if changes is None:
            return {**dict.fromkeys(sorted(existing)), **self.items(prefix)}
        return {
            change.key.removeprefix(RESERVED): change.item
            for change in changes
            if change.key.startswith(RESERVED + prefix)
        }

    async def sync(self, *, timeout_s: float = TIMEOUT_S) -> int:
        """Wait until the local copy has all earlier commits, and return its revision.

        Raises `StoreUnavailableError`.
        """
        return (await self._request(None, timeout_s)).revision

    async def commit(
        self, changes: Sequence[Put | Delete], checks: Sequence[Check] = (), *, timeout_s: float = TIMEOUT_S
    ) -> int | None:
        """Apply changes atomically, and return their revision, or None if a check is false.

        Raises `StoreUnavailableError`.
        """
        conditions = tuple(replace(check, key=RESERVED + check.key) for check in checks)
        outcome = await self._request(Transaction(conditions, tuple(map(_absolute, changes))), timeout_s)
        if outcome.error:
            raise StoreUnavailableError(outcome.error)
        return outcome.revision if outcome.is_done else None

    async def change_lease(
        self, operation: Grant | Renew | Revoke, *, timeout_s: float = TIMEOUT_S
    ) -> Outcome:
        """Grant, renew or revoke a lease. Raises `StoreUnavailableError`."""
        return await self._request(operation, timeout_s)

    @property
    def extensions(self) -> int:
        """The number of lease extensions that this member has confirmed."""
        return 0 if (service := self._service()) is None else service.extensions.confirmed

    def members(self) -> frozenset[int]:
        """Return all members that could revoke a lease. Raises `StoreUnavailableError`."""
        return self._participant()[0].possible_members()

    async def extend_lease(self, lease: int, members: frozenset[int], *, timeout_s: float) -> bool:
        """As `LeaseExtensions.extend`. Raises `StoreUnavailableError`."""
        return await self._participant()[0].extensions.extend(lease, members, timeout_s=timeout_s)

    async def _request(
        self, operation: Transaction | Grant | Renew | Revoke | None, timeout_s: float
    ) -> Outcome:
        service, member = self._participant()
        future: asyncio.Future[RequestResult | None] = asyncio.get_running_loop().create_future()
        on_result = partial(set_result_unless_done, future)
        now_ns = self._clock.monotonic_ns()
        until_ns = now_ns + int(timeout_s * NS_PER_S)
        if operation is None:
            member.read(on_result, now_ns, until_ns=until_ns)
        else:
            member.submit(operation, on_result, now_ns, until_ns=until_ns, may_change_reserved=True)
        service.wake()
        # A member that fails completes no request. `asyncio.timeout` would cancel the wrong task, because
        # a command runs up to its first wait in the task that has received it.
        timer = future.get_loop().call_later(timeout_s, on_result, UnknownOutcome("request timed out"))
        try:
            result = await future
        finally:
            timer.cancel()
        if isinstance(result, Rejection | UnknownOutcome):
            is_unknown = operation is not None and isinstance(result, UnknownOutcome)
            raise StoreUnavailableError(result.reason, is_unknown=is_unknown)
        return result or Outcome(self.revision)

    def _participant(self) -> tuple[ClusterMember, Member]:
        if (service := self._service()) is None:
            raise StoreUnavailableError("this gateway's cluster member is not running")
        try:
            return service, service.member(CLIENTS_GROUP)
        except GatewayError as error:
            raise StoreUnavailableError(str(error)) from error


def _absolute(change: Put | Delete) -> Put | Delete:
    if isinstance(change, Delete):
        return Delete(RESERVED + change.key, change.end and RESERVED + change.end)
    return replace(change, key=RESERVED + change.key)
