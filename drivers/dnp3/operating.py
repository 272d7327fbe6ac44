"""Controls of one master: selected and then operated, or directly. The gatekeeper judges each of them."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, TypeAlias

from drivers.dnp3.control import NATIVE
from drivers.dnp3.place import FAMILIES
from drivers.dnp3.shown import ServedPoint
from drivers.dnp3.wire.controls import with_statuses
from drivers.dnp3.wire.events import Asked
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import (
    CLEAR,
    OPERATION_MASK,
    QUEUE,
    TRIP_CLOSE_SHIFT,
    Function,
    Operation,
    Status,
    TripClose,
)
from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.core.point import Value, ValueType
from gateway.core.ports import CommandService
from gateway.core.single import shortest_singles
from gateway.core.tasks import Launch

CONTROLS_MAX: Final = 32  # points of one request; more are refused
UNDER_WAY_MAX: Final = 64  # points of one master that are being judged or carried out; one more is refused
CONTROLS: Final = frozenset(
    {Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE, Function.DIRECT_OPERATE_NO_ACK}
)
_DONE: Final = frozenset({Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED})
_SINGLE: Final = 3  # g41v3
_WHOLE: Final = 1e-6  # what a whole number may be off for having been multiplied

Answer: TypeAlias = Callable[[Asked, Sequence[Objects]], bool]
"""False where the master does not wait for it any more."""
Told: TypeAlias = Callable[[Sequence[Objects], Sequence[Status]], None]
"""Controls, each with its answer."""
Outputs: TypeAlias = Mapping[tuple[int, int], ServedPoint]
"""By group of commands and index."""
Control: TypeAlias = tuple[ServedPoint, Value] | Status
"""What to write, or why not."""


class Operator:
    """The controls of one master, whichever connection it uses."""

    def __init__(
        self,
        *,
        command_service: CommandService,
        launch: Launch,
        issuer: str,
        outputs: Outputs,
        answer: Answer,
        told: Told,
        refused: Callable[[Status], None],
    ) -> None:
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._issuer: Final = issuer
        self._outputs: Final = outputs
        self._answer: Final = answer
        self._told: Final = told
        self._refused: Final = refused
        self._selections: dict[int, list[str]] = {}  # by SELECT: the session has one at a time
        self.under_way = 0
        self.crowded = 0  # points refused because too many were

    def take(self, asked: Asked) -> None:
        """A request of `CONTROLS`. It is answered once the outcome of each point is known."""
        count = sum(len(one.indexes) for one in asked.objects)
        too_many = Status.TOO_MANY_OBJECTS if count > CONTROLS_MAX else None
        if self.under_way + count > UNDER_WAY_MAX:
            too_many = too_many or Status.PROCESSING_LIMITED
            self.crowded += count
        if too_many is not None:
            self._say(asked, [too_many] * count)
            return
        controls = list(_controls(asked.objects, self._outputs))
        self.under_way += count
        if asked.function == Function.SELECT:
            self._launch("dnp3 select", self._select(asked, controls))
        else:
            selections = self._selections.pop(asked.selection, [])
            self._launch("dnp3 operate", self._operate(asked, controls, selections))

    def decline(self, objects: Sequence[Objects], status: Status) -> None:
        """Controls that were answered with this already, since they did not follow their SELECT."""
        self._told(objects, [status] * sum(len(one.indexes) for one in objects))

    def deselect(self, number: int) -> None:
        """What this SELECT selected will not be operated."""
        for selection in self._selections.pop(number, ()):
            self._launch("dnp3 cancel", self._command_service.cancel(selection))

    # --- parts ----------------------------------------------------------------------------------------------

    async def _select(self, asked: Asked, controls: Sequence[Control]) -> None:
        """Each point at its device; where one refuses, those before it are given up."""
        said: list[Status] = []
        selected: list[str] = []
        try:
            for control in controls:
                if isinstance(control, Status):
                    said.append(control)
                    continue
                if any(one is not Status.SUCCESS for one in said):
                    said.append(Status.SUCCESS)  # nothing speaks against it, and nothing is selected
                    continue
                one, value = control
                point = one.point
                result = await self._command_service.select(
                    point.device, point.tag, value, issuer=self._issuer
                )
                said.append(self._status(result, one))
                if said[-1] is Status.SUCCESS:
                    selected.append(result.id)
        finally:
            self.under_way -= len(controls)
            said += [Status.UNDEFINED] * (len(controls) - len(said))
            is_selected = all(one is Status.SUCCESS for one in said)
            if is_selected:
                self._selections[asked.number] = selected
            is_awaited = self._say(asked, said) and asked.wants_answer
            if not is_awaited or not is_selected:
                self._selections[asked.number] = selected
                self.deselect(asked.number)

    async def _operate(self, asked: Asked, controls: Sequence[Control], selections: list[str]) -> None:
        """One after the other, each with its own outcome."""
        said: list[Status] = []
        is_direct = asked.function != Function.OPERATE
        ids = iter(selections)
        try:
            for control in controls:
                if isinstance(control, Status):
                    said.append(control)
                    continue
                one, value = control
                if is_direct and one.needs_select:
                    said.append(Status.NO_SELECT)
                    continue
                point = one.point
                result = await self._command_service.command(
                    point.device, point.tag, value, issuer=self._issuer, selection=next(ids, "")
                )
                said.append(self._status(result, one))
        finally:
            self.under_way -= len(controls)
            self._say(asked, said + [Status.UNDEFINED] * (len(controls) - len(said)))

    def _say(self, asked: Asked, said: Sequence[Status]) -> bool:
        for status in said:
            if status is not Status.SUCCESS:
                self._refused(status)
        if asked.function != Function.SELECT:
            self._told(asked.objects, said)
        return not asked.wants_answer or self._answer(asked, with_statuses(asked.objects, said))

    def _status(self, result: CommandResult, one: ServedPoint) -> Status:
        return status_of(result, is_offline=bool(self._command_service.offline_reason(one.point.device)))


_STATUSES: Final[Mapping[RefusalCause, Status]] = MappingProxyType(
    {
        RefusalCause.VALUE: Status.OUT_OF_RANGE,
        RefusalCause.NOT_WRITABLE: Status.NOT_SUPPORTED,
        RefusalCause.BUSY: Status.ALREADY_ACTIVE,
        RefusalCause.OVERTAKEN: Status.CANCELLED,
        RefusalCause.SELECTED: Status.BLOCKED_OTHER_MASTER,
        RefusalCause.NOT_SELECTED: Status.NO_SELECT,
        RefusalCause.OFFLINE: Status.DOWNSTREAM_FAIL,
        RefusalCause.CROWDED: Status.PROCESSING_LIMITED,
    }
)
"""Of refusals; any other is BLOCKED."""


def status_of(result: CommandResult, *, is_offline: bool) -> Status:
    """What became of a command for a point, in the words of the protocol. `is_offline`: its device."""
    if result.outcome in _DONE:
        return Status.SUCCESS
    own = result.native.removeprefix(NATIVE)
    if own in Status.__members__:  # of an outstation behind us
        return Status[own]
    if result.outcome is Outcome.UNKNOWN:
        return Status.UNDEFINED  # it may have been done: never a reason to try again unseen
    if result.outcome is Outcome.EXPIRED:
        return Status.PROCESSING_LIMITED
    if result.cause is not None and result.cause in _STATUSES:
        return _STATUSES[result.cause]
    return Status.DOWNSTREAM_FAIL if is_offline else Status.BLOCKED


def _controls(objects: Sequence[Objects], outputs: Outputs) -> Iterator[Control]:
    for header in objects:
        for index, *fields in zip(header.indexes, *header.columns, strict=True):
            one = outputs.get((header.group, index))
            if one is None:
                yield Status.NOT_SUPPORTED
                continue
            is_binary = header.group == FAMILIES["bo"].command
            value = _state(one, *fields[:2]) if is_binary else _number(one, header.variation, fields[0])
            yield value if isinstance(value, Status) else (one, value)


def _state(one: ServedPoint, code: int, count: int) -> Value | Status:
    """What a CROB writes: close and latch on true, trip and latch off false."""
    trip_close, operation = code >> TRIP_CLOSE_SHIFT, code & OPERATION_MASK
    if code & (CLEAR | QUEUE) or not count:
        return Status.NOT_SUPPORTED  # a queue is that of a device; no times is nothing to do
    if operation not in frozenset(Operation) or trip_close not in frozenset(TripClose):
        return Status.FORMAT_ERROR
    if trip_close != TripClose.NUL:
        if operation not in {Operation.NUL, Operation.PULSE_ON, Operation.LATCH_ON}:
            return Status.NOT_SUPPORTED
        state = trip_close == TripClose.CLOSE
    elif operation in {Operation.LATCH_ON, Operation.LATCH_OFF}:
        state = operation == Operation.LATCH_ON
    elif operation == Operation.PULSE_ON and one.takes_pulse and count == 1:
        state = True
    else:
        return Status.NOT_SUPPORTED
    kind = one.point.type
    return state if kind is ValueType.BOOL else float(state) if kind is ValueType.FLOAT else int(state)


def _number(one: ServedPoint, variation: int, sent: float) -> Value | Status:
    """What an analog output writes, as the point has it."""
    if not math.isfinite(sent):
        return Status.FORMAT_ERROR
    number = shortest_singles([sent])[0] if variation == _SINGLE else sent
    if one.scale != 1.0:
        number *= one.scale
    if one.point.type is ValueType.FLOAT:
        return float(number)
    whole = round(number)
    return whole if abs(whole - number) < _WHOLE else Status.OUT_OF_RANGE
