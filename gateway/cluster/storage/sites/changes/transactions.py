"""Build the operations that store keys with their records, and pack them into transactions."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from gateway.cluster.storage.entries import DETAILS, LOCKS
from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.chunks import locked_until_ms
from gateway.cluster.storage.sites.changes.records import RECORDS, Content, Record
from gateway.cluster.wire.commands import (
    OPERATIONS_MAX,
    VALUE_BYTES_MAX,
    Check,
    Delete,
    Put,
    Transaction,
    operation_error,
)
from gateway.core.errors import GatewayError

OPERATIONS_AT_ONCE: Final = OPERATIONS_MAX - 2  # leaves room for the stream position
DELETIONS_AT_ONCE: Final = OPERATIONS_AT_ONCE // 3  # each changes a key, its details and its record
CHECKS_AT_ONCE: Final = OPERATIONS_MAX // 2  # leaves room for the checks that `AgentStore` adds
BYTES_AT_ONCE: Final = VALUE_BYTES_MAX - (64 << 10)

_encode: Final = msgspec.msgpack.Encoder().encode


class Pending(msgspec.Struct, frozen=True):
    """A key's new content and record, ready to be stored. A record without a version is deleted."""

    key: bytes
    record: Record
    content: Content
    before: int  # the revision of the key that it replaces
    is_new: bool  # the key changes too, not only its record
    also: tuple[Put | Delete, ...] = ()
    checks: tuple[Check, ...] = ()
    is_kept: bool = False  # `AgentStore.change` adds the `keep` lock

    def record_operation(self) -> Put | Delete:
        """Return the operation that stores or deletes the record."""
        name = RECORDS + self.key
        return Put(name, _encode(self.record)) if self.record.version.paths else Delete(name)

    def key_operations(self) -> list[Put | Delete]:
        """Return the operations that store the key, its details, and whatever else belongs in the same
        transaction.
        """
        key, content, operations = self.key, self.content, [*self.also]
        if not self.is_new:
            return operations
        if content.value is None:
            return [*operations, Delete(key), Delete(DETAILS + key)]
        operations.append(Put(key, content.value))
        operations.append(Put(DETAILS + key, content.details) if content.details else Delete(DETAILS + key))
        if until_ms := locked_until_ms(content):
            operations.append(Put(LOCKS + key, b"%d" % until_ms))
        return operations

    def all_checks(self) -> tuple[Check, ...]:
        """Return the conditions under which the change is stored."""
        return (Check(self.key, revision=self.before), *self.checks) if self.is_new else self.checks


def transaction_bytes(operations: Iterable[Put | Delete]) -> int:
    """Return the number of bytes that count against the store's limit for one transaction."""
    return sum([len(operation.value) for operation in operations if isinstance(operation, Put)])


async def store_together(store: AgentStore, pending: Sequence[Pending], also: Sequence[Put | Delete]) -> bool:
    """Store keys, records and `also` in one transaction. Return False if a check fails.

    If a value alone fills a transaction, its record is stored afterwards. If that never happens, the value
    counts as a local change with equal content.
    """
    keys = [operation for change in pending for operation in change.key_operations()]
    records = [*[change.record_operation() for change in pending], *also]
    checks = [check for change in pending for check in change.all_checks()]
    if len(pending) > 1 or not keys or transaction_bytes([*keys, *records]) <= VALUE_BYTES_MAX:
        return await store.change([*records, *keys], checks=checks) is not None
    steps = [keys, records]
    if transaction_bytes(keys) > VALUE_BYTES_MAX:  # content that an arbiter sets aside must be stored first
        first = len(pending[0].also)
        steps[:1] = [*[[operation] for operation in keys[:first]], keys[first:]]
    for step in steps:
        if problem := operation_error(Transaction((), tuple(step))):
            raise GatewayError(problem)
    for step in steps:
        if await store.change(step, checks=() if step is records else checks) is None:
            return False
    return True


class _Load(msgspec.Struct, frozen=True):
    """The number of operations, checks and bytes that a change adds to a transaction."""

    operations: int = 0
    checks: int = 0
    size: int = 0

    def __add__(self, other: _Load) -> _Load:
        return _Load(self.operations + other.operations, self.checks + other.checks, self.size + other.size)

    @property
    def fits(self) -> bool:
        return (
            self.operations <= OPERATIONS_AT_ONCE
            and self.checks <= CHECKS_AT_ONCE
            and self.size <= BYTES_AT_ONCE
        )


def _load_of(pending: Pending) -> _Load:
    operations = [pending.record_operation(), *pending.key_operations()]
    checks = len(pending.checks) + pending.is_new + pending.is_kept
    return _Load(len(operations) + pending.is_kept, checks, transaction_bytes(operations))


def pack_batches(units: Iterable[Sequence[Pending]]) -> Iterator[list[Pending]]:
    """Yield batches of whole units that fit in one transaction. A unit that is too large is split."""
    part, load = list[Pending](), _Load()
    for unit in units:
        loads = [_load_of(pending) for pending in unit]
        total = loads[0] if len(loads) == 1 else sum(loads, _Load())
        groups = [(unit, total)] if total.fits else zip([[pending] for pending in unit], loads, strict=True)
        for group, added in groups:
            if part and not (load + added).fits:
                yield part
                part, load = [], _Load()
            part += group
            load += added
    if part:
        yield part
