"""The key layout in etcd, and idempotent writes: a change is applied once, however often it is sent.

Each change stores a record under its session and serial number in the same transaction. The record is deleted
when the session's lease ends, or earlier, once the client has acknowledged the response. The session's own
key holds the highest acknowledged serial number, and a change at or below it is rejected.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END, Guards, locked_message
from gateway.cluster.storage.engine import PreconditionChangedError, SessionEndedError, WriteIdentity
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put, Transaction
from gateway.core.errors import GatewayError

STEPS_MAX: Final = 25  # per nesting level; etcd allows 128 steps or conditions over all levels together
CLEANUP_EVERY: Final = 16  # acknowledged records are deleted once every this many serial numbers
_CONDITIONS_MET: Final = b"1"  # record value: the conditions were true
_CONDITIONS_NOT_MET: Final = b"0"


class Layout:
    """The etcd keys of one cluster. They have a readable prefix, so several clusters can share one etcd."""

    def __init__(self, cluster: str) -> None:
        root = f"edge-gateway/{cluster}/".encode()
        self._answers: Final = root + b"answers/"
        self._keys: Final = root + b"keys/"
        self.changed: Final = root + b"changed"  # written with every change, so its revision is the latest
        self.watched: Final = self.changed, root + b"keys0"  # range that covers `changed` and all data keys

    def etcd_key(self, key: bytes) -> bytes:
        """Return the etcd key under which `key` is stored."""
        return self._keys + key

    def key_at(self, etcd_key: bytes) -> bytes | None:
        """Return the key that is stored under an etcd key, or None if it is not a data key.

        The inverse of `etcd_key`.
        """
        return etcd_key[len(self._keys) :] if etcd_key.startswith(self._keys) else None

    def session(self, number: int) -> bytes:
        """Return the etcd key that holds the session's highest acknowledged serial number."""
        return self._answers + encode_serial(number)

    def record(self, session: int, serial: int) -> bytes:
        """Return the etcd key that records whether the conditions of a change were true."""
        return self.session(session) + encode_serial(serial)


class Repeated(msgspec.Struct, frozen=True):
    """The result of a duplicate request: the change was already applied at `revision`."""

    revision: int
    is_done: bool


class KeyLockedError(GatewayError):
    """A key is locked according to the cached guards. Nothing was written."""


class GuardsChangedError(GatewayError):
    """The guards changed since they were read. Nothing was written: reload the guards and retry."""


class CachedGuards:
    """The guards (key locks) as of one revision.

    A change is applied only if no guard has been added or modified since.
    """

    def __init__(self, guards: Iterable[tuple[bytes, bytes]] = (), revision: int = 0) -> None:
        """Create the cache from `guards`, which holds pairs of a guard's key and its text."""
        self._texts: Final = dict(guards)
        self._guards: Final = Guards(self._texts)
        self.revision: Final = revision

    def rejection_reason(self, operations: Sequence[Put | Delete], checks: Iterable[Check] = ()) -> str:
        """Return the reason why the guards reject the operations, or an empty string if they allow them."""
        conflict = self._guards.first_violation(operations, checks) if self._guards else None
        return "" if conflict is None else locked_message(conflict[0], self._texts[conflict[1]])


def encode_serial(serial: int) -> bytes:
    """Encode a serial number so that byte order matches numeric order."""
    return serial.to_bytes(8, "big")


class IdempotentChange:
    """An idempotent write as an etcd transaction.

    Send `request` to etcd and pass the response to `outcome`.
    """

    def __init__(
        self,
        layout: Layout,
        operation: Put | Delete | Transaction,
        identity: WriteIdentity,
        guards: CachedGuards,
        *,
        is_recorded: bool = True,
    ) -> None:
        """Build the request.

        Unless `is_recorded`, it puts nothing, because a full etcd accepts deletions only in that form. It
        ends the session instead, so that a retry cannot delete what is written once etcd has space again.
        """
        self._is_recorded: Final = is_recorded
        if not isinstance(operation, Transaction):
            operation = Transaction((), (operation,))
        self._rejections: Final = (
            guards.rejection_reason(operation.then, (*operation.checks, *operation.then_needs)),
            guards.rejection_reason(operation.otherwise, operation.otherwise_needs),
        )
        self._layout: Final = layout
        self._operation: Final = operation
        self._identity: Final = identity
        session, record = (
            layout.session(identity.session),
            layout.record(identity.session, identity.serial),
        )
        is_new = [
            m.Compare(
                result=m.Compare.LESS,
                target=m.Compare.VALUE,
                key=session,
                value=encode_serial(identity.serial),
            ),
            m.Compare(target=m.Compare.CREATED, key=record, created=0),
            m.Compare(
                result=m.Compare.LESS,
                target=m.Compare.CHANGED,
                key=layout.etcd_key(GUARDS),
                end=layout.etcd_key(GUARDS_END),
                changed=guards.revision + 1,
            ),
        ]
        if not is_recorded:  # the session may have been opened while etcd was full, and then has no key
            del is_new[0]
        then_rejection, otherwise_rejection = self._rejections
        otherwise = m.TransactionRequest(
            compares=[*is_new, *self._compares(operation.otherwise_needs)],
            then=[]
            if otherwise_rejection
            else [*self._records(_CONDITIONS_NOT_MET), *self._steps(operation.otherwise)],
        )
        checks = [*self._compares(operation.checks)]
        if operation.then_needs:  # without this, unmet `then_needs` would run the `otherwise` branch
            otherwise = m.TransactionRequest(compares=checks, otherwise=[m.Step(transaction=otherwise)])
        self.request: Final = m.TransactionRequest(
            compares=[*is_new, *checks, *self._compares(operation.then_needs)],
            then=[] if then_rejection else [*self._records(_CONDITIONS_MET), *self._steps(operation.then)],
            otherwise=[
                m.Step(range=m.RangeRequest(first=session)),
                m.Step(range=m.RangeRequest(first=record)),
                m.Step(transaction=otherwise),
            ],
        )

    def operations(self, *, is_done: bool) -> list[Put | Delete]:
        """Return the operations of the branch that was taken."""
        return _last_per_key(self._operation.then if is_done else self._operation.otherwise)

    def _records(self, value: bytes) -> list[m.Step]:
        """Return the bookkeeping steps that accompany the write. Their number is always the same."""
        if not self._is_recorded:
            return [m.Step(delete=m.DeleteRequest(first=self._layout.session(self._identity.session)))]
        layout, identity = self._layout, self._identity
        session, acknowledged = identity.session, min(identity.settled, identity.serial - 1)
        marker = encode_serial(session) + encode_serial(identity.serial)  # unique, see `etcd_history`
        steps = [
            m.Step(put=m.PutRequest(key=layout.record(session, identity.serial), value=value, lease=session)),
            m.Step(put=m.PutRequest(key=layout.changed, value=marker)),
        ]
        cleanup = m.TransactionRequest()
        if acknowledged and identity.serial % CLEANUP_EVERY == 0:
            key, upto = layout.session(session), encode_serial(acknowledged)
            cleanup = m.TransactionRequest(
                compares=[m.Compare(result=m.Compare.LESS, target=m.Compare.VALUE, key=key, value=upto)],
                then=[
                    m.Step(put=m.PutRequest(key=key, value=upto, lease=session)),
                    m.Step(
                        delete=m.DeleteRequest(
                            first=layout.record(session, 0), end=layout.record(session, acknowledged + 1)
                        )
                    ),
                ],
            )
        return [*steps, m.Step(transaction=cleanup)]

    def _compares(self, checks: Iterable[Check]) -> Iterable[m.Compare]:
        for check in checks:
            key = self._layout.etcd_key(check.key)
            if check.revision is not None:
                yield m.Compare(target=m.Compare.CHANGED, key=key, changed=check.revision)
            if check.value is not None:
                yield m.Compare(target=m.Compare.VALUE, key=key, value=check.value)

    def _steps(self, operations: Sequence[Put | Delete]) -> list[m.Step]:
        steps = [self._step(operation) for operation in _last_per_key(operations)]
        if len(steps) <= STEPS_MAX:
            return steps
        return [
            m.Step(transaction=m.TransactionRequest(then=steps[first : first + STEPS_MAX]))
            for first in range(0, len(steps), STEPS_MAX)
        ]

    def _step(self, operation: Put | Delete) -> m.Step:
        key = self._layout.etcd_key(operation.key)
        if isinstance(operation, Put):
            return m.Step(put=m.PutRequest(key=key, value=operation.value, lease=operation.lease))
        return m.Step(delete=delete_request(self._layout, operation))

    def outcome(self, response: m.TransactionResponse) -> Outcome | Repeated:
        """Return the outcome of the change from etcd's response.

        Raises `SessionEndedError`, `KeyLockedError`, `GuardsChangedError` or `PreconditionChangedError`.
        Raises `GatewayError` if the
        client acknowledged the response long ago.
        """
        revision, bookkeeping_count = response.header.revision, len(self._records(b""))
        then_rejection, otherwise_rejection = self._rejections
        if response.is_done:
            if then_rejection:
                raise KeyLockedError(then_rejection)
            return Outcome(revision, count=_count(response.steps[bookkeeping_count:]))
        session, record, alternative = response.steps
        otherwise = alternative.transaction
        # the branch is nested one level deeper, and absent if the conditions were true
        if self._operation.then_needs:
            otherwise = m.TransactionResponse() if otherwise.is_done else otherwise.steps[0].transaction
        if otherwise.is_done:
            if otherwise_rejection:
                raise KeyLockedError(otherwise_rejection)
            return Outcome(revision, is_done=False, count=_count(otherwise.steps[bookkeeping_count:]))
        if record.range.found:
            stored = record.range.found[0]
            return Repeated(stored.changed, stored.value == _CONDITIONS_MET)
        if session.range.found or not self._is_recorded:
            if not self._is_recorded or session.range.found[0].value < encode_serial(self._identity.serial):
                if self._operation.then_needs or self._operation.otherwise_needs:
                    raise PreconditionChangedError("a key that this write depends on has changed")
                raise GuardsChangedError("a key was locked or unlocked in the meantime")
            raise GatewayError("duplicate request: its response was already acknowledged")
        raise SessionEndedError("unknown session: open a new one")


def only_deletes(operation: Put | Delete | Transaction) -> bool:
    """Return whether an operation sets no key, and has no second branch that its own retry would execute."""
    if not isinstance(operation, Transaction):
        return isinstance(operation, Delete)
    return not operation.otherwise and all(isinstance(step, Delete) for step in operation.then)


def delete_request(layout: Layout, delete: Delete) -> m.DeleteRequest:
    """Convert a `Delete` operation to an etcd request."""
    return m.DeleteRequest(
        first=layout.etcd_key(delete.key), end=layout.etcd_key(delete.end) if delete.end else b""
    )


def _last_per_key(operations: Sequence[Put | Delete]) -> list[Put | Delete]:
    """Return only the last operation on each key, because etcd allows a key only once per transaction."""
    return list(
        {
            (operation.key, operation.end if isinstance(operation, Delete) else b""): operation
            for operation in operations
        }.values()
    )


def _count(steps: Iterable[m.StepResponse]) -> int:
    """Return the number of keys that the steps set or deleted."""
    count = 0
    for step in steps:
        kind = step.WhichOneof("step")
        if kind == "transaction":
            count += _count(step.transaction.steps)
        else:
            count += step.delete.count if kind == "delete" else 1
    return count
