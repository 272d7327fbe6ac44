"""Where keys lie in etcd, and how a change is carried out there once, however often it comes.

Each change leaves a record in the same transaction, under its session and serial. The record goes with the
session's lease, or earlier: once the client has said that the answer arrived. The session's own key says up
to which serial that is so, and a change at or below it is refused.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from gateway.cluster.guards import GUARDS, GUARDS_END, Guards, refusal
from gateway.cluster.storage.engine import NeedsChanged, SessionEnded, WriteIdentity
from gateway.cluster.storage.generated import etcd_pb2 as m
from gateway.cluster.wire.commands import Check, Delete, Outcome, Put, Transaction
from gateway.core.errors import GatewayError

STEPS_MAX: Final = 25  # side by side: etcd takes 128 steps or conditions, those of all levels together
SETTLE_EVERY: Final = 16  # serials: until then records that nobody needs any more stay
_HELD: Final = b"1"  # in a record: the conditions held
_NOT_HELD: Final = b"0"


class Layout:
    """Keys of one cluster, with a name in front that people find: several can use the same etcd."""

    def __init__(self, cluster: str) -> None:
        root = f"edge-gateway/{cluster}/".encode()
        self._answers: Final = root + b"answers/"
        self._keys: Final = root + b"keys/"
        self.changed: Final = root + b"changed"  # written with every change: its revision is the newest
        self.watched: Final = self.changed, root + b"keys0"  # first and end: that one, and all keys

    def of(self, key: bytes) -> bytes:
        """Where a key lies."""
        return self._keys + key

    def key_at(self, place: bytes) -> bytes | None:
        """The other way; None where no key lies there."""
        return place[len(self._keys) :] if place.startswith(self._keys) else None

    def session(self, number: int) -> bytes:
        """Holds the serial up to which answers have arrived."""
        return self._answers + encode_serial(number)

    def record(self, session: int, serial: int) -> bytes:
        """Holds whether the conditions of a change held."""
        return self.session(session) + encode_serial(serial)


class Repeated(msgspec.Struct, frozen=True):
    """The change was carried out before, at a revision."""

    revision: int
    is_done: bool


class Locked(GatewayError):
    """By the guards that are known. Nothing was done."""


class GuardsChanged(GatewayError):
    """Nothing was done: read the guards anew, and try again."""


class KnownGuards:
    """What was locked at a revision. A change is only made while nothing else is."""

    def __init__(self, found: Iterable[tuple[bytes, bytes]] = (), revision: int = 0) -> None:
        """`found`: guards and what they say."""
        self._texts: Final = dict(found)
        self._guards: Final = Guards(self._texts)
        self.revision: Final = revision

    def refusal(self, operations: Sequence[Put | Delete], checks: Iterable[Check] = ()) -> str:
        """Why it cannot be; empty where it can."""
        refused = self._guards.refused_by(operations, checks) if self._guards else None
        return "" if refused is None else refusal(refused[0], self._texts[refused[1]])


def encode_serial(serial: int) -> bytes:
    """In the order of the numbers."""
    return serial.to_bytes(8, "big")


class IdentifiedChange:
    """Ask etcd for `request`; `outcome` says what its answer means."""

    def __init__(
        self,
        layout: Layout,
        operation: Put | Delete | Transaction,
        identity: WriteIdentity,
        guards: KnownGuards,
    ) -> None:
        if not isinstance(operation, Transaction):
            operation = Transaction((), (operation,))
        self._refusals: Final = (
            guards.refusal(operation.then, (*operation.checks, *operation.then_needs)),
            guards.refusal(operation.otherwise, operation.otherwise_needs),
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
                key=layout.of(GUARDS),
                end=layout.of(GUARDS_END),
                changed=guards.revision + 1,
            ),
        ]
        held, not_held = self._refusals
        otherwise = m.TransactionRequest(
            compares=[*is_new, *self._compares(operation.otherwise_needs)],
            then=[] if not_held else [*self._records(_NOT_HELD), *self._steps(operation.otherwise)],
        )
        checks = [*self._compares(operation.checks)]
        if operation.then_needs:  # else the first way would do for the second one
            otherwise = m.TransactionRequest(compares=checks, otherwise=[m.Step(transaction=otherwise)])
        self.request: Final = m.TransactionRequest(
            compares=[*is_new, *checks, *self._compares(operation.then_needs)],
            then=[] if held else [*self._records(_HELD), *self._steps(operation.then)],
            otherwise=[
                m.Step(range=m.RangeRequest(first=session)),
                m.Step(range=m.RangeRequest(first=record)),
                m.Step(transaction=otherwise),
            ],
        )

    def operations(self, *, is_done: bool) -> list[Put | Delete]:
        """What was to happen."""
        return _last_of_each(self._operation.then if is_done else self._operation.otherwise)

    def _records(self, value: bytes) -> list[m.Step]:
        """What is written beside the keys; always the same number of steps."""
        layout, identity = self._layout, self._identity
        session, settled = identity.session, min(identity.settled, identity.serial - 1)
        marker = encode_serial(session) + encode_serial(identity.serial)  # unique, see `etcd_history`
        steps = [
            m.Step(put=m.PutRequest(key=layout.record(session, identity.serial), value=value, lease=session)),
            m.Step(put=m.PutRequest(key=layout.changed, value=marker)),
        ]
        settle = m.TransactionRequest()
        if settled and identity.serial % SETTLE_EVERY == 0:
            key, upto = layout.session(session), encode_serial(settled)
            settle = m.TransactionRequest(
                compares=[m.Compare(result=m.Compare.LESS, target=m.Compare.VALUE, key=key, value=upto)],
                then=[
                    m.Step(put=m.PutRequest(key=key, value=upto, lease=session)),
                    m.Step(
                        delete=m.DeleteRequest(
                            first=layout.record(session, 0), end=layout.record(session, settled + 1)
                        )
                    ),
                ],
            )
        return [*steps, m.Step(transaction=settle)]

    def _compares(self, checks: Iterable[Check]) -> Iterable[m.Compare]:
        for check in checks:
            key = self._layout.of(check.key)
            if check.revision is not None:
                yield m.Compare(target=m.Compare.CHANGED, key=key, changed=check.revision)
            if check.value is not None:
                yield m.Compare(target=m.Compare.VALUE, key=key, value=check.value)

    def _steps(self, operations: Sequence[Put | Delete]) -> list[m.Step]:
        steps = [self._step(one) for one in _last_of_each(operations)]
        if len(steps) <= STEPS_MAX:
            return steps
        return [
            m.Step(transaction=m.TransactionRequest(then=steps[first : first + STEPS_MAX]))
            for first in range(0, len(steps), STEPS_MAX)
        ]

    def _step(self, operation: Put | Delete) -> m.Step:
        key = self._layout.of(operation.key)
        if isinstance(operation, Put):
            return m.Step(put=m.PutRequest(key=key, value=operation.value, lease=operation.lease))
        return m.Step(delete=delete_request(self._layout, operation))

    def outcome(self, answer: m.TransactionResponse) -> Outcome | Repeated:
        """What became of it.

        Raises `SessionEnded`, `Locked`, `GuardsChanged`, `NeedsChanged`; `GatewayError` for what was settled
        long ago.
        """
        revision, own = answer.header.revision, len(self._records(b""))
        held, not_held = self._refusals
        if answer.is_done:
            if held:
                raise Locked(held)
            return Outcome(revision, count=_count(answer.steps[own:]))
        session, record, alternative = answer.steps
        otherwise = alternative.transaction
        if self._operation.then_needs:  # then it is one level deeper, and not there if the conditions held
            otherwise = m.TransactionResponse() if otherwise.is_done else otherwise.steps[0].transaction
        if otherwise.is_done:
            if not_held:
                raise Locked(not_held)
            return Outcome(revision, is_done=False, count=_count(otherwise.steps[own:]))
        if record.range.found:
            found = record.range.found[0]
            return Repeated(found.changed, found.value == _HELD)
        if session.range.found:
            if session.range.found[0].value < encode_serial(self._identity.serial):
                if self._operation.then_needs or self._operation.otherwise_needs:
                    raise NeedsChanged("a key that this needs has changed")
                raise GuardsChanged("something was locked or freed meanwhile")
            raise GatewayError("answered before, and the answer was settled")
        raise SessionEnded("the session is not known: open a new one")


def delete_request(layout: Layout, delete: Delete) -> m.DeleteRequest:
    """For etcd."""
    return m.DeleteRequest(first=layout.of(delete.key), end=layout.of(delete.end) if delete.end else b"")


def _last_of_each(operations: Sequence[Put | Delete]) -> list[Put | Delete]:
    """Etcd takes each key once in a transaction."""
    return list({(one.key, one.end if isinstance(one, Delete) else b""): one for one in operations}.values())


def _count(steps: Iterable[m.StepResponse]) -> int:
    """Keys that were set or removed."""
    count = 0
    for one in steps:
        kind = one.WhichOneof("step")
        if kind == "transaction":
            count += _count(one.transaction.steps)
        else:
            count += one.delete.count if kind == "delete" else 1
    return count
