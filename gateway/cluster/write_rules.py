"""Enforces `at` and `keep` where a write enters the store.

A key under a `keep` rule gets its guard in the transaction that writes it, so every engine rejects the next
write.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final, TypeAlias

import msgspec

from gateway.cluster.keyvalue.guards import guard_key
from gateway.cluster.keyvalue.rejections import KEPT, NOT_HERE, WriteDeniedError
from gateway.cluster.origin_markers import ReadRange, WriterOrigin
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Delete, Operation, Outcome, Put, Transaction, operation_error

if TYPE_CHECKING:
    from gateway.cluster.settings.sites import SiteRule

_FIRST: Final = b"\x01"  # keys below this are internal: no rule applies to them
_AGENT: Final = b"\x00sites/agent"  # every transaction of the site's agent checks this key
_DETAILS: Final = b"\x00details/"  # followed by a key: its labels, which programs write with the same lease

Changes: TypeAlias = tuple[Put | Delete, ...]


class Admitted(msgspec.Struct, frozen=True):
    """An operation with its locks, and how many locks each branch got."""

    operation: Operation
    then_locks: int = 0
    otherwise_locks: int = 0

    @property
    def is_deletion(self) -> bool:
        """Whether the operation only deletes keys."""
        operation = self.operation
        steps = (
            (*operation.then, *operation.otherwise) if isinstance(operation, Transaction) else (operation,)
        )
        return all(isinstance(step, Delete) for step in steps)

    def outcome(self, outcome: Outcome) -> Outcome:
        """Return the outcome as the writer expects it: locks do not count as changed keys."""
        locks = self.then_locks if outcome.is_done else self.otherwise_locks
        return msgspec.structs.replace(outcome, count=max(0, outcome.count - locks)) if locks else outcome


def keep_lock(key: bytes, match: str, *, until_s: float) -> Put:
    """Return the guard that protects a key under the rule `match`. `until_s` counts from 1970."""
    until = datetime.fromtimestamp(until_s, UTC).isoformat(" ", "minutes")
    return Put(guard_key(key), KEPT + f"{until} by the rule {match}".encode())


def _is_merged(rule: SiteRule) -> bool:
    return len(rule.at) > 1 and not (rule.lead or rule.all_or_none)


class WriteRules:
    """The rules of one site. Falsy if none of them restricts or shares writes."""

    def __init__(self, rules: Sequence[SiteRule], local_site: str) -> None:
        self._rules: Final = tuple(rules)
        self._local_site: Final = local_site
        self._finder: Final = RuleFinder([rule.match for rule in rules])
        self._is_needed: Final = any(
            rule.keep_ns or local_site not in rule.at or _is_merged(rule) for rule in rules
        )
        self.renew_origin()

    def __bool__(self) -> bool:
        return self._is_needed

    def renew_origin(self) -> None:
        """Give further writes a new origin, because the store may have been replaced."""
        self.origin = WriterOrigin(secrets.token_hex(5))

    def origin_operations(
        self, operation: Operation, read: Callable[[bytes], Item | None], read_range: ReadRange, now_ms: int
    ) -> list[Put]:
        """Return the operations that must be stored ahead of a program's write. See `WriterOrigin`."""
        changes: Changes = (operation,) if isinstance(operation, Put | Delete) else ()
        if isinstance(operation, Transaction) and not (
            operation.checks and operation.checks[0].key == _AGENT
        ):
            changes = (*operation.then, *operation.otherwise)
        keys = [change.key for change in changes if (rule := self._rule_of(change.key)) and _is_merged(rule)]
        if keys or any(isinstance(change, Delete) and change.end > _FIRST for change in changes):
            return self.origin.prepare(keys, read, read_range, now_ms)
        return []

    def admit(self, operation: Operation, now_ms: int) -> Admitted:
        """Check a program's write and add its locks. Raises `WriteDeniedError`.

        The agent's own transactions pass unchanged: it adds their locks itself.
        """
        if not isinstance(operation, Put | Transaction):
            return Admitted(operation)
        transaction = Transaction((), (operation,)) if isinstance(operation, Put) else operation
        if transaction.checks and transaction.checks[0].key == _AGENT:
            return Admitted(operation)
        is_kept = False
        for change in (*transaction.then, *transaction.otherwise):
            if isinstance(change, Put) and (rule := self._rule_of(change.key)) is not None:
                self._check_site(change.key, rule)
                is_kept |= bool(rule.keep_ns)
        if not is_kept:
            return Admitted(operation)
        then_changes, otherwise = (
            self.with_locks(transaction.then, now_ms),
            self.with_locks(transaction.otherwise, now_ms),
        )
        locked = msgspec.structs.replace(transaction, then=then_changes, otherwise=otherwise)
        if (problem := operation_error(locked)) and not operation_error(transaction):
            raise WriteDeniedError(f"nothing was written: with the locks that `keep` needs, {problem}")
        return Admitted(
            locked, len(then_changes) - len(transaction.then), len(otherwise) - len(transaction.otherwise)
        )

    def check_site(self, key: bytes) -> None:
        """Raise `WriteDeniedError` if the key may not be stored at this site."""
        if (rule := self._rule_of(key)) is not None:
            self._check_site(key, rule)

    def with_locks(
        self, changes: Changes, now_ms: int, written_ms: Callable[[bytes], int] | None = None
    ) -> Changes:
        """Return the changes followed by a lock for each kept key that they write.

        A kept key is written without its lease: the end of the lease would have to delete it.
        `written_ms` returns when a key was first written, if that was at another site or earlier than now.
        """
        last = {change.key: change for change in changes}
        locks: dict[bytes, Put] = {}
        for key, change in last.items():
            rule = self._rule_of(key) if isinstance(change, Put) else None
            if rule is None or not rule.keep_ns or isinstance(last.get(guard_key(key)), Put):
                continue
            until_ms = (now_ms if written_ms is None else written_ms(key)) + rule.keep_ns / 1e6
            if until_ms > now_ms:
                locks[guard_key(key)] = keep_lock(key, rule.match, until_s=until_ms / 1000)
        if not locks:
            return changes
        writes = [
            msgspec.structs.replace(change, lease=0)
            if isinstance(change, Put)
            and change.lease
            and guard_key(change.key.removeprefix(_DETAILS)) in locks
            else change
            for change in changes
            if change.key not in locks
        ]
        return (*writes, *locks.values())

    def _rule_of(self, key: bytes) -> SiteRule | None:
        at = None if key < _FIRST else self._finder.find(key)
        return None if at is None else self._rules[at]

    def _check_site(self, key: bytes, rule: SiteRule) -> None:
        if self._local_site not in rule.at:
            raise WriteDeniedError(
                f"{key.decode(errors='backslashreplace')}{NOT_HERE}{self._local_site}: the rule {rule.match} "
                f"allows it only at {' and '.join(rule.at)}. Write it there, or "
                f"add {self._local_site} to `at`"
            )
