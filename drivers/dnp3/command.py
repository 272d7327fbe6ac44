"""Commands to outstations: direct, select before operate, or without an answer; what each answer means."""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, NamedTuple, TypeAlias

import msgspec

from drivers.dnp3.control import CAUSES, NATIVE, REFUSALS, Output, control_of, output_value
from drivers.dnp3.intake import Intake
from drivers.dnp3.place import FAMILIES
from drivers.dnp3.refusals import control_refused, status_way_out
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import statuses
from drivers.dnp3.wire.events import Answered, Event, Failed, Sent
from drivers.dnp3.wire.master import MasterSession, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Function, Status
from gateway.client.commands import CommandExecutor, DeviceCommands, command_bounds
from gateway.client.read_back import ReadBack
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.point import Value

# Limit (DNP3): Commands in progress at one outstation.
# Beyond: The command is rejected.
COMMANDS_MAX: Final = 16  # under way at one outstation
COMMANDS, SELECTIONS = command_bounds("dnp3", "outstations")


class Mode(enum.Enum):
    """How an output is controlled."""

    DIRECT = "direct"
    SELECT = "sbo"
    UNANSWERED = "direct_no_ack"


class ReadBackPoint(NamedTuple):
    """Where it shows that a command was carried out."""

    column: int
    points: Objects  # what to read for it
    is_double: bool  # on is 2 and off is 1
    within_ns: int


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """How one tag is written."""

    device: str
    output: Output
    mode: Mode = Mode.DIRECT
    timeout_ns: int = 10_000_000_000
    read_back: ReadBackPoint | None = None


class CommandChannel(NamedTuple):
    """To one outstation."""

    session: MasterSession
    intake: Intake


class _Asked:
    """One request of a command; the token of the session."""

    __slots__ = ("end",)

    def __init__(self) -> None:
        self.end: asyncio.Future[Event] = asyncio.get_running_loop().create_future()


class OutstationCommands(DeviceCommands[Target, _Asked]):
    """The commands of one link. The owner hands it every answer. A selection is the request that made it."""

    def __init__(self, *, ways: Mapping[str, CommandChannel], clock: Clock, wake: Callable[[], None]) -> None:
        """`ways`: by device. `wake()`: there is more to ask."""
        self._ways: Final = dict(ways)
        self._clock: Final = clock
        self._wake: Final = wake

    # What the owner tells

    def answered(self, event: Answered) -> None:
        """An answer, also to others' requests."""
        _end(event.token, event)

    def failed(self, event: Failed) -> None:
        """A request without an answer."""
        _end(event.token, event)

    def sent(self, event: Event) -> None:
        """One that has none went out."""
        if isinstance(event, Sent):
            _end(event.token, event)

    # DeviceCommands

    def objection(self, target: Target, value: Value) -> str:
        """Why the output cannot be told this value; empty where it can."""
        try:
            control_of(target.output, value)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """As `DeviceCommands.rounded`."""
        return output_value(target.output, value)

    def needs_selection(self, target: Target) -> bool:
        """As the configuration says."""
        return target.mode is Mode.SELECT

    async def select(self, command: Command, target: Target) -> _Asked | CommandResult | None:
        """Nothing for a tag that is operated directly."""
        if target.mode is not Mode.SELECT:
            return None
        control, asked = control_of(target.output, command.value), _Asked()
        return await self._ask(command, target, requests.select(control), control, asked) or asked

    async def operate(
        self, command: Command, target: Target, selection: _Asked | None
    ) -> CommandResult | None:
        """None where the outstation did it."""
        control = control_of(target.output, command.value)
        if selection is not None:
            request = requests.operate(control, selection=selection)
        elif target.mode is Mode.UNANSWERED:
            request = requests.direct_operate_no_ack(control)
        else:
            request = requests.direct_operate(control)
        failure = await self._ask(command, target, request, control, _Asked())
        if failure is None and target.mode is Mode.UNANSWERED and target.read_back is None:
            return command.result(Outcome.UNKNOWN, "sent, and nobody says what became of it")
        return failure

    def forget(self, target: Target, selection: _Asked) -> None:
        """The next request ends it at the outstation, too: there is none for that alone."""
        self._ways[target.device].session.release(selection)
        self._wake()

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        """An event of the point that shows it; one that changed nothing makes none."""
        shown = target.read_back
        if shown is None:
            return None
        return ReadBack(
            watches=self._ways[target.device].intake.gathered.watches,
            column=shown.column,
            expected=(2 if value else 1) if shown.is_double else value,
            within_ns=shown.within_ns,
            ask=partial(self._read, target.device, shown.points),
            waits_first=True,
        )

    # Parts

    def _read(self, device: str, points: Objects) -> None:
        session = self._ways[device].session
        if session.is_connected and session.capacity() > 0:
            session.ask(requests.read(points), token=None, urgent=True)
            self._wake()

    async def _ask(
        self, command: Command, target: Target, request: Request, control: Objects, asked: _Asked
    ) -> CommandResult | None:
        """None where the outstation did it, or where nobody will say."""
        session = self._ways[target.device].session
        left_ns = min(command.deadline_monotonic_ns - self._clock.monotonic_ns(), target.timeout_ns)
        if left_ns <= 0:
            return command.result(Outcome.EXPIRED, "its time ran out before it was sent")
        if not session.is_connected:
            reason = f"the link to {target.device} went down before it was sent"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.OFFLINE)
        if session.capacity() <= 0:
            reason = f"too many requests wait for {target.device} already"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.CROWDED)
        session.ask(request, token=asked, urgent=True)
        self._wake()
        done, _ = await asyncio.wait([asked.end], timeout=left_ns / 1e9)
        if not done:
            if session.withdraw(asked):
                return command.result(Outcome.EXPIRED, "its turn did not come in time, it was not sent")
            return command.result(Outcome.UNKNOWN, "sent, no answer in time")
        event = asked.end.result()
        if isinstance(event, Answered):
            return _judged(command, request, control, event)
        if isinstance(event, Failed):
            outcome = Outcome.UNKNOWN if event.sent else Outcome.REJECTED
            return command.result(outcome, f"sent, and then: {event.reason}" if event.sent else event.reason)
        return None


def _end(token: object, event: Event) -> None:
    if isinstance(token, _Asked) and not token.end.done():
        token.end.set_result(event)


def _judged(command: Command, request: Request, control: Objects, answered: Answered) -> CommandResult | None:
    """What an answer means; None for success."""
    said, is_binary = statuses([control], answered.objects), control.group == FAMILIES["bo"].command
    if said is not None and said[0] is not Status.SUCCESS:
        outcome, words = REFUSALS[said[0]]
        if request.function == Function.SELECT:  # it changes no output, however it fails
            outcome = Outcome.REJECTED
        way_out = status_way_out(said[0], request.function, is_binary=is_binary)
        reason = f"{words} ({said[0].name})" + (f"; {way_out}" if way_out else "")
        refusal = command.result(outcome, reason, cause=CAUSES.get(said[0], RefusalCause.DEVICE))
        return msgspec.structs.replace(refusal, native=f"{NATIVE}{said[0].name}")
    if answered.refusal:
        reason = control_refused(request.function, answered.refusal, is_binary=is_binary)
        if said is not None and request.function != Function.SELECT:
            return command.result(Outcome.UNKNOWN, f"the control has the status SUCCESS, but: {reason}")
        return command.result(Outcome.REJECTED, reason, cause=RefusalCause.DEVICE)
    if said is None:
        return command.result(Outcome.UNKNOWN, "the outstation's answer does not repeat what was asked")
    return None


Executor: TypeAlias = CommandExecutor[Target, _Asked]
