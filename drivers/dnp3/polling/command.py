"""Sends controls to outstations (direct, select-before-operate or unacknowledged) and interprets the
responses.
"""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple, TypeAlias

import msgspec

from drivers.dnp3.control import CAUSES, NATIVE_PREFIX, STATUS_FAILURES, Output, build_control, output_value
from drivers.dnp3.point_address import FAMILIES
from drivers.dnp3.polling.intake import Intake
from drivers.dnp3.polling.rejections import describe_rejected_control, status_hint
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import statuses
from drivers.dnp3.wire.events import Event, Failed, ResponseComplete, Sent
from drivers.dnp3.wire.master import MasterSession, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function, Status
from gateway.aio.endpoint import Endpoint
from gateway.aio.transport.device_socket import Attempt
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.pair.late_inhibition import inhibition_check
from gateway.core.point import Value
from gateway.core.values.point_kind import DOUBLE_OFF, DOUBLE_ON
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack

# Limit (DNP3): Commands in progress at one outstation.
# Beyond: The command waits. CLOSE, TRIP, pulses and selections are rejected.
COMMANDS_MAX: Final = 16  # in progress per outstation
COMMANDS, SELECTIONS = command_limits("dnp3", "outstations")
_SENDING_POLL_S: Final = 0.02


class Mode(enum.Enum):
    """The control mode of an output."""

    DIRECT = "direct"
    SELECT = "sbo"
    UNANSWERED = "direct_no_ack"


class ReadBackPoint(NamedTuple):
    """The point that confirms that a command was executed."""

    column: int
    points: Objects  # object header to read it
    is_double: bool  # double-bit point: on is 2 and off is 1
    within_ns: int


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """The settings for writing one tag."""

    device: str
    output: Output
    mode: Mode = Mode.DIRECT
    is_repeatable: bool = True  # as in `PointTraits`
    timeout_ns: int = 10_000_000_000
    read_back: ReadBackPoint | None = None


class CommandChannel(NamedTuple):
    """The session and intake through which one outstation is commanded."""

    session: MasterSession
    intake: Intake
    is_one_piece: bool = True  # false if link confirmations or a challenge can add frames to a request


class _PendingRequest:
    """A command's pending request. It serves as the request token in the session."""

    __slots__ = ("end", "was_queued")

    def __init__(self) -> None:
        self.end: asyncio.Future[Event] = asyncio.get_running_loop().create_future()
        self.was_queued = False  # it was still waiting for its turn when it was given up


class OutstationCommands(DeviceCommands[Target, _PendingRequest]):
    """The commands of one link.

    The driver passes it every response. A selection is represented by its SELECT request.
    """

    def __init__(self, *, ways: Mapping[str, CommandChannel], clock: Clock, endpoint: Endpoint) -> None:
        """`ways` holds the channel of each device."""
        self._channels: Final = dict(ways)
        self._clock: Final = clock
        self._endpoint: Final = endpoint
        self._wake: Final = endpoint.wake

    # Events from the driver

    def on_response(self, event: ResponseComplete) -> None:
        """Complete the request that a response belongs to, if it is a command's."""
        _end(event.token, event)

    def on_failure(self, event: Failed) -> None:
        """Complete a request that got no response."""
        _end(event.token, event)

    def sent(self, event: Event) -> None:
        """Complete a request that expects no response, once it has been sent."""
        if isinstance(event, Sent):
            _end(event.token, event)

    # DeviceCommands

    def check_value(self, target: Target, value: Value) -> str:
        """Return why the value cannot be written to the output, or an empty string if it can."""
        try:
            build_control(target.output, value)
        except ValueError as error:
            return str(error)
        return ""

    def check_action(self, target: Target, command: Command) -> str:
        """Return why the command's pulse cannot be sent exactly, or an empty string if it can."""
        if command.action.operation is Operation.PULSE:
            try:
                build_control(target.output, command.value, command.action)
            except ValueError as error:
                return str(error)
        return ""

    def waits(self, target: Target) -> bool:
        """Return whether the command waits for a free slot. Switchgear must not move late."""
        return target.is_repeatable and super().waits(target)

    def rounded(self, target: Target, value: Value) -> Value:
        """Return the value rounded to the output's precision."""
        return output_value(target.output, value)

    def needs_selection(self, target: Target) -> bool:
        """Return whether the tag is configured for select-before-operate."""
        return target.mode is Mode.SELECT

    async def select(self, command: Command, target: Target) -> _PendingRequest | CommandResult | None:
        """Send a SELECT and return the selection or the failure. Return None for a directly operated tag."""
        if target.mode is not Mode.SELECT:
            return None
        control, pending = build_control(target.output, command.value, command.action), _PendingRequest()
        return await self._request(command, target, requests.select(control), control, pending) or pending

    async def operate(
        self, command: Command, target: Target, selection: _PendingRequest | None
    ) -> CommandResult | None:
        """Operate the output. Return None on success, otherwise the failure."""
        control = build_control(target.output, command.value, command.action)
        if selection is not None:
            request = requests.operate(control, selection=selection)
        elif target.mode is Mode.UNANSWERED:
            request = requests.direct_operate_no_ack(control)
        else:
            request = requests.direct_operate(control)
        failure = await self._request(command, target, request, control, _PendingRequest())
        if failure is None and target.mode is Mode.UNANSWERED and target.read_back is None:
            return command.result(Outcome.UNKNOWN, "sent without acknowledgement: the result is unknown")
        return failure

    def discard_selection(self, target: Target, selection: _PendingRequest) -> None:
        """Release a selection.

        DNP3 has no deselect request: the next request cancels it at the outstation.
        """
        self._channels[target.device].session.release(selection)
        self._wake()

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        """Return how to verify a write: wait for an event of the feedback point, then read it, since no
        change means no event.
        """
        feedback = target.read_back
        if feedback is None:
            return None
        if target.output.variation:
            expected = self.rounded(target, value)
        else:
            is_on = target.output.is_on(value)
            expected = (DOUBLE_ON if is_on else DOUBLE_OFF) if feedback.is_double else is_on
        return ReadBack(
            watches=self._channels[target.device].intake.gathered.watches,
            column=feedback.column,
            expected=expected,
            within_ns=feedback.within_ns,
            ask=partial(self._read, target.device, feedback.points),
            waits_first=True,
        )

    # Helpers

    def _read(self, device: str, points: Objects) -> None:
        session = self._channels[device].session
        if session.is_connected and session.capacity() > 0:
            session.submit(requests.read(points), token=None, urgent=True)
            self._wake()

    async def _request(
        self, command: Command, target: Target, request: Request, control: Objects, pending: _PendingRequest
    ) -> CommandResult | None:
        """Send a request and wait for its result. Return None on success or if no response is expected."""
        session = self._channels[target.device].session
        left_ns = min(command.deadline_monotonic_ns - self._clock.monotonic_ns(), target.timeout_ns)
        if left_ns <= 0:
            return command.result(Outcome.EXPIRED, "expired before it was sent")
        if not session.is_connected:
            reason = f"the link to {target.device} went down before it was sent"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.OFFLINE)
        if session.capacity() <= 0:
            reason = f"too many requests are already queued for {target.device}"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.CROWDED)
        await self._exchange(command, target, request, pending, left_ns / 1e9)
        if not pending.end.done():
            if pending.was_queued:
                return command.result(Outcome.EXPIRED, "expired in the queue and was not sent")
            return command.result(Outcome.UNKNOWN, "sent, but the response timed out")
        event = pending.end.result()
        if isinstance(event, ResponseComplete):
            return _result_of_response(command, request, control, event)
        if isinstance(event, Failed):
            outcome = Outcome.UNKNOWN if event.sent else Outcome.REJECTED
            return command.result(
                outcome, f"sent, then failed: {event.reason}" if event.sent else event.reason
            )
        return None

    async def _exchange(
        self, command: Command, target: Target, request: Request, pending: _PendingRequest, timeout_s: float
    ) -> None:
        """Send a request, and wait for its end or the timeout. None of its frames is sent afterwards."""
        session, _, is_one_piece = self._channels[target.device]
        with Attempt(timeout_s) as attempt, suppress(TimeoutError):
            on_send = partial(self._endpoint.start_attempt, attempt, is_one_piece=is_one_piece)
            request = msgspec.structs.replace(
                request, is_withdrawn=inhibition_check(command), on_send=on_send
            )
            session.submit(request, token=pending, urgent=True)
            self._wake()
            try:
                async with asyncio.timeout(timeout_s):
                    if isinstance(await asyncio.shield(pending.end), Sent):  # no response shows its arrival
                        while session.is_connected and session.is_sending:  # noqa: ASYNC110 - no event
                            await asyncio.sleep(_SENDING_POLL_S)
                        await attempt.wait_acknowledged()
            finally:
                pending.was_queued = session.withdraw(pending)
                if pending.end.done() and isinstance(pending.end.result(), ResponseComplete):
                    attempt.mark_answered()
                else:
                    session.give_up(pending)


def _end(token: object, event: Event) -> None:
    if isinstance(token, _PendingRequest) and not token.end.done():
        token.end.set_result(event)


def _result_of_response(
    command: Command, request: Request, control: Objects, response: ResponseComplete
) -> CommandResult | None:
    """Convert a control response to a failure result, or None for success."""
    echoed, is_binary = statuses([control], response.objects), control.group == FAMILIES["bo"].command
    if echoed is not None and echoed[0] is not Status.SUCCESS:
        outcome, description = STATUS_FAILURES[echoed[0]]
        if request.function == Function.SELECT:  # a failed SELECT never changes an output
            outcome = Outcome.REJECTED
        hint = status_hint(echoed[0], request.function, is_binary=is_binary)
        reason = f"{description} ({echoed[0].name})" + (f"; {hint}" if hint else "")
        failure = command.result(outcome, reason, cause=CAUSES.get(echoed[0], RejectionCause.DEVICE))
        return msgspec.structs.replace(failure, native=f"{NATIVE_PREFIX}{echoed[0].name}")
    if response.rejection:
        reason = describe_rejected_control(request.function, response.rejection, is_binary=is_binary)
        if echoed is not None and request.function != Function.SELECT:
            return command.result(Outcome.UNKNOWN, f"the control has the status SUCCESS, but: {reason}")
        return command.result(Outcome.REJECTED, reason, cause=RejectionCause.DEVICE)
    if echoed is None:
        return command.result(Outcome.UNKNOWN, "the outstation's response does not echo the request")
    return None


Executor: TypeAlias = CommandExecutor[Target, _PendingRequest]
