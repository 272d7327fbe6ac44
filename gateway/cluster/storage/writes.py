"""Translation of write requests into one store transaction with values, metadata and conditions."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol

import msgspec

from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS, LOCKS, Details
from gateway.cluster.storage.entry_messages import content_type_of, encode_key, parse_labels
from gateway.cluster.storage.errors import Failure, invalid
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.generated.error_pb2 import REASON_CHANGED
from gateway.cluster.storage.limits import CONDITIONS_MAX, VALUE_BYTES_MAX, WRITE_BYTES_MAX, WRITES_MAX
from gateway.cluster.wire.changes import Item
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import Clock

_encode: Final = msgspec.msgpack.Encoder().encode


class ObjectRetention(Protocol):
    """Applies the retention rules when a call overwrites or deletes an object."""

    def replace(self, key: bytes, item: Item | None) -> tuple[Sequence[Check], Sequence[Put | Delete]]:
        """Return the extra checks and operations needed to replace `key`.

        `item` is its current value in the copy.

        Raise `Failure` if the key may not be replaced now.
        """
        ...


class WritePlan:
    """Builds a transaction.

    Call `write` and `delete` for each operation in a request, then execute `transaction`.
    """

    def __init__(
        self,
        copy: StoreCopy,
        *,
        clock: Clock,
        application: str,
        replacing: ObjectRetention | None = None,
        writing: Callable[[bytes], None] | None = None,
    ) -> None:
        """Initialise the plan. `application` is the writer. `writing` is called for each key."""
        self._on_write: Final = writing
        self._copy: Final = copy
        self._written_ms: Final = clock.wall_ns() // 1_000_000
        self._application: Final = application
        self._replacing: Final = replacing
        self._checks: Final[list[Check]] = []
        self._fields: Final[list[str]] = []  # the request field that each check comes from
        self._then: Final[list[Put | Delete]] = []
        self._otherwise: Final[list[Put | Delete]] = []
        # extra preconditions of the `then` and `otherwise` branches
        self._needs: Final[tuple[list[Check], list[Check]]] = [], []
        self._keys: set[bytes] = set()
        self._bytes = 0
        self._is_otherwise = False
        self.denial: Failure | None = None  # applies unless the engine recognises the write as a retry

    @property
    def transaction(self) -> Transaction:
        """The transaction built so far."""
        checks, needs = tuple(self._checks), tuple(map(tuple, self._needs))
        if not self._is_otherwise:
            return Transaction((*checks, *needs[0]), tuple(self._then))
        return Transaction(checks, tuple(self._then), tuple(self._otherwise), *needs)

    def start_otherwise(self) -> None:
        """Start the `otherwise` branch, which is executed if a condition fails."""
        self._is_otherwise, self._keys = True, set()

    def expect(self, condition: messages.Condition, field: str) -> None:
        """Add a condition to the transaction."""
        key = encode_key(condition.key, f"{field}.key")
        kind = condition.WhichOneof("expected")
        if kind is None:
            raise invalid(field, "a condition without an expectation", "a revision or a value")
        if kind == "value":
            self._check(Check(key, value=condition.value), field)
        else:
            self._check(Check(key, revision=condition.revision), field)

    def write(self, write: messages.Write, field: str, *, is_conditional: bool = True) -> None:
        """Add a write, or raise `Failure`.

        `is_conditional` specifies whether it may have its own condition.
        """
        key = self._add_key(write.key, f"{field}.key")
        if not write.HasField("value"):
            raise invalid(f"{field}.value", "nothing", "bytes, which may be empty but must be set")
        if len(write.value) > VALUE_BYTES_MAX:
            expected = f"at most {VALUE_BYTES_MAX}: store larger data as an object"
            raise invalid(f"{field}.value", f"{len(write.value)} bytes", expected)
        if write.HasField("if_revision"):
            if not is_conditional:
                raise invalid(f"{field}.if_revision", write.if_revision, "`conditions` of the transaction")
            self._check(Check(key, revision=write.if_revision), f"{field}.if_revision")
        details = Details(
            content_type=content_type_of(write.content_type, f"{field}.content_type"),
            labels=parse_labels(write.labels, f"{field}.labels") if write.labels else {},
            written_ms=self._written_ms,
            application=self._application,
        )
        encoded = _encode(details)
        self._bytes += len(write.value) + len(encoded)
        if self._bytes > WRITE_BYTES_MAX:
            raise invalid(field, f"values of {self._bytes} bytes", f"at most {WRITE_BYTES_MAX} in one call")
        try:
            self._replace(key)
        except Failure as denial:
            if not self._holds(key, write.value):
                raise
            # The lock may be from the first attempt of this write. If so, the engine returns that
            # attempt's outcome. If not, this condition fails.
            self.denial = denial
            self._needs[self._is_otherwise].append(Check(LOCKS + key, revision=0))
        self._add_operations(Put(key, write.value, write.lease), Put(DETAILS + key, encoded, write.lease))

    def delete(self, name: str, field: str, *, if_revision: int | None = None) -> None:
        """Add a deletion. Raise `Failure` if it is invalid or not allowed."""
        key = self._add_key(name, field)
        if if_revision is not None:
            if if_revision < 1:
                raise invalid("if_revision", if_revision, "the revision of an existing key, 1 or more")
            self._check(Check(key, revision=if_revision), "if_revision")
        self._replace(key)
        self._add_operations(Delete(key), Delete(DETAILS + key))

    def _add_key(self, name: str, field: str) -> bytes:
        key = encode_key(name, field)
        if key in self._keys:
            raise invalid(field, name, "each key only once per call")
        if len(self._keys) >= WRITES_MAX:
            raise invalid(field, f"more than {WRITES_MAX} keys", f"at most {WRITES_MAX} in one call")
        self._keys.add(key)
        if self._on_write is not None:
            self._on_write(key)
        return key

    def _holds(self, key: bytes, value: bytes) -> bool:
        """Whether the key already has this value from this application."""
        item = self._copy.get(key)
        if item is None or item.value != value:
            return False
        details = self._copy.details(key, item)
        return details is not None and details.manifest is None and details.application == self._application

    def _replace(self, key: bytes) -> None:
        if self._replacing is not None:
            checks, operations = self._replacing.replace(key, self._copy.get(key))
            self._needs[self._is_otherwise].extend(checks)
            self._add_operations(*operations)

    def _add_operations(self, *operations: Put | Delete) -> None:
        (self._otherwise if self._is_otherwise else self._then).extend(operations)

    def _check(self, check: Check, field: str) -> None:
        if len(self._fields) >= CONDITIONS_MAX:
            raise invalid(field, f"more than {CONDITIONS_MAX} conditions", f"at most {CONDITIONS_MAX}")
        self._checks.append(check)
        self._fields.append(field)

    def conflict_failure(self) -> Failure:
        """Return the `Failure` for the condition that did not hold, judging by the current copy."""
        if self.denial is not None:
            return self.denial
        for check, field in zip(self._checks, self._fields, strict=True):
            item = self._copy.get(check.key)
            revision = 0 if item is None else item.changed
            if check.revision is not None and check.revision != revision:
                name = check.key.decode(errors="backslashreplace")
                now = f"revision {revision}" if revision else "no such key"
                expected = f"revision {check.revision}" if check.revision else "no such key"
                text = f"{name} has changed: found {now}, expected {expected}"
                return Failure(REASON_CHANGED, text, field=field, found=now, expected=expected)
        return concurrent_change_failure()


def concurrent_change_failure() -> Failure:
    """Return the `Failure` for a concurrent change to a key on which the request had no condition."""
    return Failure(
        REASON_CHANGED, "another client wrote the same key at the same time: read it and try again"
    )
