"""Executes one master's controls, by select-before-operate or directly.

The gatekeeper authorises each one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, TypeAlias

from drivers.dnp3.control import NATIVE_PREFIX
from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.serving.received_control import ReceivedControl, convert_analog, convert_relay
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.wire.controls import with_statuses
from drivers.dnp3.wire.events import RequestReceived
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import (
    Function,
    Status,
)
from gateway.core.command import CommandResult, Outcome, RejectionCause
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch

CONTROLS_MAX: Final = 32  # points per request; larger requests are rejected
IN_PROGRESS_MAX: Final = 64  # points in progress per master; further ones are rejected
_DONE: Final = frozenset({Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED})

SendResponse: TypeAlias = Callable[[RequestReceived, Sequence[Objects]], bool]
"""A callback that sends a response. It returns False if the master is no longer waiting for it."""
OnControlled: TypeAlias = Callable[[Sequence[Objects], Sequence[Status]], None]
"""A callback that is notified of controls and their statuses."""
Outputs: TypeAlias = Mapping[tuple[int, int], ServedPoint]
"""The writable points, by (command group, index)."""


Control: TypeAlias = ReceivedControl | Status
"""A control for a writable point, or the status for any other point."""


class Operator:
    """Executes the controls of one master, across its connections."""

    def __init__(
        self,
        *,
        command_service: CommandService,
        launch: Launch,
        issuer: str,
        outputs: Outputs,
        send_response: SendResponse,
        on_controlled: OnControlled,
        on_rejected: Callable[[Status], None],
    ) -> None:
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._issuer: Final = issuer
        self._outputs: Final = outputs
        self._send_response: Final = send_response
        self._on_controlled: Final = on_controlled
        self._on_rejected: Final = on_rejected
        self._selections: dict[int, list[str]] = {}  # by SELECT number; a session has one at a time
        self.in_progress = 0
        self.crowded = 0  # points rejected because too many were in progress

    def handle(self, request: RequestReceived) -> None:
        """Handle a control request. The response is sent once every point has a status."""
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
                if control.status is not Status.SUCCESS:
                    statuses.append(await self._audit_rejection(control))
                    continue
                if any(status is not Status.SUCCESS for status in statuses):
                    statuses.append(Status.SUCCESS)  # no error for this point, but it is not selected
                    continue
                served = control.served
                point = served.point
                result = await self._command_service.select(
                    point.device, point.tag, control.value, issuer=self._issuer, action=control.action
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
        """Operate the points in sequence, each with its own status.

        Each starts when the one before has finished. The response is sent once the last is accepted.
        """
        statuses: list[Status] = []
        is_direct = request.function != Function.OPERATE
        ids = iter(selections)
        has_responded = False

        def respond_early() -> None:
            nonlocal has_responded
            has_responded = True
            self._respond(request, [*statuses, Status.SUCCESS])

        try:
            for control in controls:
                if isinstance(control, Status):
                    statuses.append(control)
                    continue
                if control.status is not Status.SUCCESS:
                    statuses.append(await self._audit_rejection(control))
                    continue
                served = control.served
                if is_direct and served.needs_select:
                    statuses.append(Status.NO_SELECT)
                    continue
                point = served.point
                result = await self._command_service.command(
                    point.device,
                    point.tag,
                    control.value,
                    issuer=self._issuer,
                    selection=next(ids, ""),
                    action=control.action,
                    on_accepted=respond_early if len(statuses) == len(controls) - 1 else None,
                )
                statuses.append(self._status(result, served))
        finally:
            self.in_progress -= len(controls)
            if not has_responded:
                self._respond(request, statuses + [Status.UNDEFINED] * (len(controls) - len(statuses)))

    async def _audit_rejection(self, control: ReceivedControl) -> Status:
        point = control.served.point
        cause = RejectionCause.OPERATION if control.status is Status.NOT_SUPPORTED else RejectionCause.VALUE
        await self._command_service.reject(
            point.device,
            point.tag,
            control.value,
            issuer=self._issuer,
            reason=control.reason,
            cause=cause,
            action=control.action,
        )
        return control.status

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


_STATUSES: Final[Mapping[RejectionCause, Status]] = MappingProxyType(
    {
        RejectionCause.VALUE: Status.OUT_OF_RANGE,
        RejectionCause.NOT_WRITABLE: Status.NOT_SUPPORTED,
        RejectionCause.OPERATION: Status.NOT_SUPPORTED,
        RejectionCause.BUSY: Status.ALREADY_ACTIVE,
        RejectionCause.OVERTAKEN: Status.CANCELLED,
        RejectionCause.SELECTED: Status.BLOCKED_OTHER_MASTER,
        RejectionCause.NOT_SELECTED: Status.NO_SELECT,
        RejectionCause.OFFLINE: Status.DOWNSTREAM_FAIL,
        RejectionCause.CROWDED: Status.PROCESSING_LIMITED,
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
            elif header.group == FAMILIES["bo"].command:
                yield convert_relay(served, code=fields[0], count=fields[1], on_ms=fields[2])
            else:
                yield convert_analog(served, header.variation, fields[0])
