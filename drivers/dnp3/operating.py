"""Executes one master's controls, by select-before-operate or directly.

The gatekeeper authorises each one.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, TypeAlias

from drivers.dnp3.control import NATIVE_PREFIX
from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.served_point import ServedPoint
from drivers.dnp3.wire.controls import with_statuses
from drivers.dnp3.wire.events import RequestReceived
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
from gateway.core.float32 import shortest_singles
from gateway.core.point import Value, ValueType
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch

CONTROLS_MAX: Final = 32  # points per request; larger requests are rejected
IN_PROGRESS_MAX: Final = 64  # points in progress per master; further ones are rejected
CONTROLS: Final = frozenset(
    {Function.SELECT, Function.OPERATE, Function.DIRECT_OPERATE, Function.DIRECT_OPERATE_NO_ACK}
)
_DONE: Final = frozenset({Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED})
_SINGLE: Final = 3  # g41v3
_INTEGER_TOLERANCE: Final = 1e-6  # tolerance for an integer value after scaling

SendResponse: TypeAlias = Callable[[RequestReceived, Sequence[Objects]], bool]
"""A callback that sends a response. It returns False if the master is no longer waiting for it."""
OnControlled: TypeAlias = Callable[[Sequence[Objects], Sequence[Status]], None]
"""A callback that is notified of controls and their statuses."""
Outputs: TypeAlias = Mapping[tuple[int, int], ServedPoint]
"""The writable points, by (command group, index)."""
Control: TypeAlias = tuple[ServedPoint, Value] | Status
"""A point and the value to write, or the status that rejects the control."""


class Operator:
    """Executes the controls of one master, across its connections."""

    def __init__(
        self,
        *,
        command_service: CommandService,
        launch: Launch,
        issuer: str,
        outputs: Outputs,
        answer: SendResponse,
        told: OnControlled,
        refused: Callable[[Status], None],
    ) -> None:
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._issuer: Final = issuer
        self._outputs: Final = outputs
        self._send_response: Final = answer
        self._on_controlled: Final = told
        self._on_rejected: Final = refused
        self._selections: dict[int, list[str]] = {}  # by SELECT number; a session has one at a time
        self.in_progress = 0
        self.crowded = 0  # points rejected because too many were in progress

    def handle(self, request: RequestReceived) -> None:
        """Handle a request in `CONTROLS`. The response is sent once every point's outcome is known."""
        count = sum(len(header.indexes) for header in request.objects)
        too_many = Status.TOO_MANY_OBJECTS if count > CONTROLS_MAX else None
        if self.in_progress + count > IN_PROGRESS_MAX:
            too_many = too_many or Status.PROCESSING_LIMITED
            self.crowded += count
        if too_many is not None:
            self._respond(request, [too_many] * count)
            return
        controls = list(_controls(request.objects, self._outputs))
        self.in_progress += count
        if request.function == Function.SELECT:
            self._launch("dnp3 select", self._select(request, controls))
        else:
            selections = self._selections.pop(request.selection, [])
            self._launch("dnp3 operate", self._operate(request, controls, selections))

    def decline(self, objects: Sequence[Objects], status: Status) -> None:
        """Record controls that the session has already rejected with `status` because they did not match
        their SELECT.
        """
        self._on_controlled(objects, [status] * sum(len(header.indexes) for header in objects))

    def deselect(self, number: int) -> None:
        """Cancel the selections made by this SELECT request."""
        for selection in self._selections.pop(number, ()):
            self._launch("dnp3 cancel", self._command_service.cancel(selection))

    # --- helpers --------------------------------------------------------------------------------------------

    async def _select(self, request: RequestReceived, controls: Sequence[Control]) -> None:
        """Select each point at its device. If one fails, the earlier selections are cancelled."""
        statuses: list[Status] = []
        selected: list[str] = []
        try:
            for control in controls:
                if isinstance(control, Status):
                    statuses.append(control)
                    continue
                if any(status is not Status.SUCCESS for status in statuses):
                    statuses.append(Status.SUCCESS)  # no error for this point, but it is not selected
                    continue
                served, value = control
                point = served.point
                result = await self._command_service.select(
                    point.device, point.tag, value, issuer=self._issuer
                )
                statuses.append(self._status(result, served))
                if statuses[-1] is Status.SUCCESS:
                    selected.append(result.id)
        finally:
            self.in_progress -= len(controls)
            statuses += [Status.UNDEFINED] * (len(controls) - len(statuses))
            is_selected = all(status is Status.SUCCESS for status in statuses)
            if is_selected:
                self._selections[request.number] = selected
            is_awaited = self._respond(request, statuses) and request.wants_answer
            if not is_awaited or not is_selected:
                self._selections[request.number] = selected
                self.deselect(request.number)

    async def _operate(
        self, request: RequestReceived, controls: Sequence[Control], selections: list[str]
    ) -> None:
        """Operate the points in sequence, each with its own status."""
        statuses: list[Status] = []
        is_direct = request.function != Function.OPERATE
        ids = iter(selections)
        try:
            for control in controls:
                if isinstance(control, Status):
                    statuses.append(control)
                    continue
                served, value = control
                if is_direct and served.needs_select:
                    statuses.append(Status.NO_SELECT)
                    continue
                point = served.point
                result = await self._command_service.command(
                    point.device, point.tag, value, issuer=self._issuer, selection=next(ids, "")
                )
                statuses.append(self._status(result, served))
        finally:
            self.in_progress -= len(controls)
            self._respond(request, statuses + [Status.UNDEFINED] * (len(controls) - len(statuses)))

    def _respond(self, request: RequestReceived, statuses: Sequence[Status]) -> bool:
        for status in statuses:
            if status is not Status.SUCCESS:
                self._on_rejected(status)
        if request.function != Function.SELECT:
            self._on_controlled(request.objects, statuses)
        return not request.wants_answer or self._send_response(
            request, with_statuses(request.objects, statuses)
        )

    def _status(self, result: CommandResult, served: ServedPoint) -> Status:
        return to_control_status(
            result, is_offline=bool(self._command_service.offline_reason(served.point.device))
        )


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
"""The DNP3 status for each rejection cause. Any other cause is reported as BLOCKED."""


def to_control_status(result: CommandResult, *, is_offline: bool) -> Status:
    """Convert a command result to a DNP3 control status.

    `is_offline` is true if the point's device is offline.
    """
    if result.outcome in _DONE:
        return Status.SUCCESS
    native_status = result.native.removeprefix(NATIVE_PREFIX)
    if native_status in Status.__members__:  # pass on a downstream outstation's status
        return Status[native_status]
    if result.outcome is Outcome.UNKNOWN:
        return Status.UNDEFINED  # it may have been executed, so it must not invite a blind retry
    if result.outcome is Outcome.EXPIRED:
        return Status.PROCESSING_LIMITED
    if result.cause is not None and result.cause in _STATUSES:
        return _STATUSES[result.cause]
    return Status.DOWNSTREAM_FAIL if is_offline else Status.BLOCKED


def _controls(objects: Sequence[Objects], outputs: Outputs) -> Iterator[Control]:
    for header in objects:
        for index, *fields in zip(header.indexes, *header.columns, strict=True):
            served = outputs.get((header.group, index))
            if served is None:
                yield Status.NOT_SUPPORTED
                continue
            is_binary = header.group == FAMILIES["bo"].command
            value = _state(served, *fields[:2]) if is_binary else _number(served, header.variation, fields[0])
            yield value if isinstance(value, Status) else (served, value)


def _state(served: ServedPoint, code: int, count: int) -> Value | Status:
    """Return the value that a CROB writes: true for close and latch on, false for trip and latch off."""
    trip_close, operation = code >> TRIP_CLOSE_SHIFT, code & OPERATION_MASK
    if code & (CLEAR | QUEUE) or not count:
        return Status.NOT_SUPPORTED  # queueing is up to the device, and a count of 0 does nothing
    if operation not in frozenset(Operation) or trip_close not in frozenset(TripClose):
        return Status.FORMAT_ERROR
    if trip_close != TripClose.NUL:
        if operation not in {Operation.NUL, Operation.PULSE_ON, Operation.LATCH_ON}:
            return Status.NOT_SUPPORTED
        state = trip_close == TripClose.CLOSE
    elif operation in {Operation.LATCH_ON, Operation.LATCH_OFF}:
        state = operation == Operation.LATCH_ON
    elif operation == Operation.PULSE_ON and served.takes_pulse and count == 1:
        state = True
    else:
        return Status.NOT_SUPPORTED
    kind = served.point.type
    return state if kind is ValueType.BOOL else float(state) if kind is ValueType.FLOAT else int(state)


def _number(served: ServedPoint, variation: int, sent: float) -> Value | Status:
    """Convert an analog output value to the point's unit and type, or return an error status."""
    if not math.isfinite(sent):
        return Status.FORMAT_ERROR
    number = shortest_singles([sent])[0] if variation == _SINGLE else sent
    if served.scale != 1.0:
        number *= served.scale
    if served.point.type is ValueType.FLOAT:
        return float(number)
    rounded = round(number)
    return rounded if abs(rounded - number) < _INTEGER_TOLERANCE else Status.OUT_OF_RANGE
