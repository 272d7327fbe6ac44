"""Commands to stations, direct or select-before-operate, and the mapping of responses to command results.

IEC 60870-5-101 §7.4.7: a selection and an execution are activations that the station confirms, positively or
negatively; an execution may end with a termination. A deactivation cancels a selection.
"""

from __future__ import annotations

import asyncio
import enum
from collections import Counter
from collections.abc import Callable, Container, Mapping
from contextvars import copy_context
from functools import partial
from typing import Any, Final, TypeAlias

import msgspec

from drivers.iec104.information import COMMAND_OF, TIMED, Columns, qualifier_name
from drivers.iec104.polling.intake import Intake
from drivers.iec104.polling.rejections import describe_command_rejection
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire import elements as e
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.line import Line
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.aio.transport.device_socket import Attempt
from gateway.core.acceptance import Termination, current_termination
from gateway.core.clock import Clock, unsynchronised_reason
from gateway.core.command import Action, Command, CommandResult, Operation, Outcome, RejectionCause
from gateway.core.encoding.float32 import as_singles, shortest_singles
from gateway.core.formatting import range_text
from gateway.core.pair.late_inhibition import is_withdrawn
from gateway.core.point import Value
from gateway.kit.writes.commands import CommandExecutor, DeviceCommands, command_limits
from gateway.kit.writes.read_back import ReadBack

COMMANDS, SELECTIONS = command_limits("iec104", "stations")
_OMISSIONS: Final = 2  # commands in a row without a termination, after which none is expected


class Reply(enum.Enum):
    """The outcome of one activation."""

    DONE = "confirmed"
    REFUSED = "refused"
    SILENT = "timed out waiting for a response"
    AMBIGUOUS = "rejected, but the rejection may belong to an earlier command that timed out"
    DIFFERENT = "but the station confirmed a different value"
    LOST = "the link went down before the response arrived"
    UNSENT = "the link went down before the command was sent"


ReplyWithReason: TypeAlias = tuple[Reply, str]
"""A reply, with a human-readable reason if the station rejected the command."""
_DONE: Final[ReplyWithReason] = (Reply.DONE, "")
_UNCERTAIN: Final = (Reply.LOST, Reply.DIFFERENT, Reply.AMBIGUOUS)  # on a line, the response may still follow
Key: TypeAlias = tuple[int, int, int]
"""Common address, type and object address. The station's response repeats all three."""


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """The settings for writing one tag."""

    common_address: int
    address: int
    type_id: int
    selects: bool = False
    forwards_selection: bool = True  # false: the gateway holds the selections of its clients
    is_repeatable: bool = True  # as in `PointTraits`
    qualifier: int = 0
    timeout_ns: int = 10_000_000_000
    waits_for_end: bool = False
    low: float | None = None
    high: float | None = None
    verify_within_ns: int = 0  # 0: no read-back; the station's confirmation is sufficient
    column: int | None = None  # column in which the station reports the written value
    reported_at: int | None = None  # address of the object that reports the written value

    def for_action(self, action: Action) -> Target:
        """Return the target with the action's qualifier. A qualifier on the tag takes precedence."""
        if self.qualifier:
            return self
        if action.operation is Operation.PULSE:
            return msgspec.structs.replace(
                self, qualifier=e.Pulse.LONG if action.is_long_pulse else e.Pulse.SHORT
            )
        qualifier = action.qualifier
        if qualifier is None or qualifier.name != qualifier_name(self.type_id):
            return self
        if action.has_pulse and COMMAND_OF[self.type_id].name == "single":
            return self  # the pulse would undo the state that a double command sets
        return msgspec.structs.replace(self, qualifier=qualifier.code)


_STATES: Final[Mapping[str, tuple[str, Mapping[float, int]]]] = {
    "single": ("true or false (or 1 or 0)", {0: 0, 1: 1}),
    "double": ("1 (off) or 2 (on)", {1: e.DoublePoint.OFF, 2: e.DoublePoint.ON}),
    "step": ("1 (lower) or 2 (higher)", {1: e.Step.LOWER, 2: e.Step.HIGHER}),
}


def elements(target: Target, value: Value, *, select: bool) -> tuple[Any, ...]:
    """Return the information elements of a command, without a timestamp.

    Raises ValueError with a human-readable message if the value cannot be written.
    """
    family = COMMAND_OF[target.type_id].name
    low, high = target.low, target.high
    if isinstance(value, int | float) and (
        (low is not None and not value >= low) or (high is not None and not value <= high)
    ):
        raise ValueError(f"found {value!r}, expected {range_text(low, high)}")
    if family in _STATES:
        expected, states = _STATES[family]
        state = states.get(value) if isinstance(value, int | float) else None
        if state is None or (isinstance(value, bool) and family != "single"):
            raise ValueError(f"found {value!r}, expected {expected}")
        return (e.command(state, pulse=target.qualifier, select=select),)
    if isinstance(value, bool | str | bytes | None):
        raise ValueError(f"found {value!r}, expected a number")
    raw = COMMAND_OF[target.type_id].write(value, 0, 0)[0]
    if family == "bitstring":
        return (raw,)
    if family == "float":
        raw = as_singles([raw])[0]  # round to single precision, as the confirmation will echo it
    return raw, target.qualifier | (e.SELECT if select else 0)


def set_point_value(target: Target, value: Value) -> Value:
    """Return `value` rounded to the command's type. Raises ValueError if it cannot be written."""
    family = COMMAND_OF[target.type_id].name
    if family in _STATES:
        return value
    raw: float = elements(target, value, select=False)[0]
    if family == "normalized":
        return raw / e.NORMALIZED_UNIT
    return shortest_singles([raw])[0] if family == "float" else raw


class _Pending:
    """An activation that awaits the station's response. It also serves as the token of its frame."""

    __slots__ = ("answer", "cause", "columns", "end", "is_withdrawn", "mark_sending", "sent", "target")

    def __init__(self, target: Target, cause: int, columns: Columns, *, must_match: bool) -> None:
        """With `must_match`, only a response that echoes `columns` is accepted, because a response to an
        older command may still arrive.
        """
        self.target = target
        self.columns = columns
        loop = asyncio.get_running_loop()
        self.answer: asyncio.Future[ReplyWithReason] = loop.create_future()
        # resolved by the activation termination
        self.end: asyncio.Future[ReplyWithReason] = loop.create_future()
        self.cause = cause  # cause of transmission of the expected response
        self.sent = columns if must_match else None
        self.is_withdrawn: Callable[[], bool] = lambda: False
        self.mark_sending: Callable[[], None] = lambda: None

    def mark_unsent(self) -> None:
        """Complete a command that was withdrawn while it waited for its turn on a line."""
        if not self.answer.done():
            self.answer.set_result((Reply.UNSENT, "the command was withdrawn before it was sent"))


class StationCommands(DeviceCommands[Target, Action]):
    """The commands of one link. The driver passes it every received ASDU that has a command type."""

    def __init__(
        self,
        *,
        intakes: Mapping[int, Intake],
        zone: Zone,
        clock: Clock,
        send: Callable[[Asdu, object], str],
        start_attempt: Callable[[Attempt], None],
        line: Line | None = None,
        originator: int = 0,
    ) -> None:
        """`send(asdu, token)` sends an ASDU immediately or returns the reason why it cannot.

        On an IEC 101 `line`, a command waits for its turn, and a station keeps its responses in an outage.
        `intakes` is keyed by common address.
        """
        self._intakes: Final = intakes
        self._zone: Final = zone
        self._clock: Final = clock
        self._send: Final = send
        self._start_attempt: Final = start_attempt
        self._line: Final = line
        self._originator: Final = originator
        self._pending: dict[Key, _Pending] = {}  # at most one for each target
        # by target: the timed-out command whose response may still arrive
        self._unanswered: dict[Key, Columns | None] = {}
        # by target: the last switching command, if it was complete without the termination that may follow
        self._unterminated: Final[dict[Key, Termination]] = {}
        self._terminating: Final[set[tuple[int, int]]] = set()  # the stations and types that have had one
        # commands since the last termination: by target, and by station and type
        self._omitted: Final = Counter[tuple[int, ...]]()

    # Called by the driver

    def handle_response(self, asdu: Asdu) -> bool:
        """Handle a response to a command. Return False if no command is waiting for it."""
        matched = False
        for address in asdu.addresses:
            key = asdu.common_address, asdu.type_id, address
            is_late = asdu.cause != Cause.ACTIVATION_TERMINATION and self._unanswered.get(key) == asdu.columns
            if is_late:
                self._unanswered[key] = None  # only one late response is expected
            pending = self._pending.get(key)
            is_of_earlier = key in self._unterminated and (pending is None or not pending.answer.done())
            if is_of_earlier and asdu.cause == Cause.ACTIVATION_TERMINATION:
                self._terminate(key, is_positive=not asdu.negative)
                matched = True
            if pending is None or self._belongs_to_earlier_command(key, pending):
                continue
            matched = True
            if asdu.cause == Cause.ACTIVATION_TERMINATION:
                if not pending.answer.done():
                    continue  # termination of an earlier command that is no longer awaited
                response, awaited = (
                    (Reply.REFUSED, "the station sent a negative activation termination"),
                    pending.end,
                )
            elif asdu.cause >= Cause.UNKNOWN_TYPE or (
                asdu.cause == pending.cause and pending.sent in (None, asdu.columns)
            ):
                response = (Reply.AMBIGUOUS, "") if is_late else _rejection(asdu, pending.target)
                awaited = pending.answer
            else:
                continue
            if not (asdu.negative or asdu.cause >= Cause.UNKNOWN_TYPE):
                response = _DONE
                if asdu.cause == Cause.ACTIVATION_CONFIRMATION:
                    value, selects = _value_and_select(asdu.type_id, asdu.columns)
                    sent_value, sent_selects = _value_and_select(asdu.type_id, pending.columns)
                    if selects and not sent_selects:
                        continue  # a repeated confirmation of the selection
                    if value != sent_value:
                        response = Reply.DIFFERENT, ""
            if not awaited.done():
                awaited.set_result(response)
        return matched

    def lost(self, unsent: list[object], stations: Container[int] | None = None) -> None:
        """Complete the pending commands after the link, or only these common addresses, have gone down."""
        never = {id(token) for token in unsent}
        for pending in self._pending.values():
            if stations is not None and pending.target.common_address not in stations:
                continue
            for awaited in (pending.answer, pending.end):
                if not awaited.done():
                    awaited.set_result((Reply.UNSENT if id(pending) in never else Reply.LOST, ""))
        if self._line is None:
            self._unanswered.clear()

    # DeviceCommands

    def check_value(self, target: Target, value: Value) -> str:
        """Return the reason why `value` cannot be written to the object, or "" if it can."""
        try:
            elements(target, value, select=False)
        except ValueError as error:
            return str(error)
        return ""

    def check_action(self, target: Target, command: Command) -> str:  # noqa: ARG002 - true of any object
        """Return why the command's pulse cannot be sent exactly, or "" if it can."""
        if command.action.operation is not Operation.PULSE or command.action.pulse_ns is None:
            return ""
        return "found a pulse with a duration, expected one without: the station defines the duration"

    def rounded(self, target: Target, value: Value) -> Value:
        """Return `value` rounded to the command's type; see `DeviceCommands.rounded`."""
        return set_point_value(target, value)

    def waits(self, target: Target) -> bool:
        """Return whether the command waits for a free slot. Switchgear must not move late."""
        return target.is_repeatable and super().waits(target)

    def needs_selection(self, target: Target) -> bool:
        """Return whether the target is configured for select-before-operate."""
        return target.selects

    async def select(self, command: Command, target: Target) -> Action | CommandResult | None:
        """Select the object. The station decides how long the selection lasts."""
        if COMMAND_OF[target.type_id].name == "bitstring":
            return None  # a bitstring command has no select bit
        if not target.forwards_selection:
            return None
        return await self._activate(command, target, select=True) or command.action

    async def operate(
        self,
        command: Command,
        target: Target,
        selection: Action | None,  # noqa: ARG002 - the station keeps track of the selection
    ) -> CommandResult | None:
        """Execute the command. Return None if the station confirmed it and, where required, terminated it."""
        return await self._activate(command, target, select=False)

    async def cancel(self, target: Target, value: Value, selection: Action) -> None:
        """Send a deactivation to cancel the selection. The station's response is ignored."""
        columns = elements(target.for_action(selection), value, select=True)
        await self._request(target, columns, Cause.DEACTIVATION, target.timeout_ns)

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        """Return how to verify the write against the station's report of the object, or None if it is not
        verified.
        """
        if target.column is None or not target.verify_within_ns:
            return None
        return ReadBack(
            watches=self._intakes[target.common_address].gathered.watches,
            column=target.column,
            expected=value,
            within_ns=target.verify_within_ns,
            ask=partial(self._read, target),
            least=1 / e.NORMALIZED_UNIT,  # the value may pass through a 16-bit type
        )

    # Helpers

    def _belongs_to_earlier_command(self, key: Key, pending: _Pending) -> bool:
        """Return whether a response arrived before the station can have received the pending command."""
        line = self._line
        if line is None:
            return False
        return line.is_waiting(pending) or (key in self._unanswered and line.is_in_transit(pending))

    def _pass_on_termination(self, key: Key, pending: _Pending) -> None:
        """Let the sender of a confirmed switching command learn of its termination, if there is one."""
        if COMMAND_OF[key[1]].name not in _STATES or _value_and_select(key[1], pending.columns)[1]:
            return
        termination = current_termination()
        termination.is_expected = self._omitted[key if key[:2] in self._terminating else key[:2]] < _OMISSIONS
        self._omitted.update((key, key[:2]))
        self._unterminated[key] = termination
        if pending.end.done() and (reply := pending.end.result()[0]) in {Reply.DONE, Reply.REFUSED}:
            self._terminate(key, is_positive=reply is Reply.DONE)

    def _terminate(self, key: Key, *, is_positive: bool) -> None:
        self._unterminated.pop(key).arrive(is_positive=is_positive)
        del self._omitted[key]
        self._terminating.add(key[:2])

    def _read(self, target: Target) -> None:
        """Send a read command, because a write that changes nothing causes no report.

        A send failure is ignored, since a report may still arrive.
        """
        if target.reported_at is not None:
            address = target.common_address, (target.reported_at,)
            self._send(Asdu(TypeId.C_RD_NA_1, Cause.REQUEST, *address, originator=self._originator), None)

    async def _activate(self, command: Command, target: Target, *, select: bool) -> CommandResult | None:
        """Send an activation. Return None if the station confirmed it and, where required, terminated it."""
        if (target.common_address, target.type_id, target.address) in self._pending:
            reason = "a command for the same object is in progress"
            return command.result(Outcome.REJECTED, reason, cause=RejectionCause.BUSY)
        columns = elements(target.for_action(command.action), command.value, select=select)
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        if left_ns <= 0:
            return command.result(Outcome.EXPIRED, "the command expired before it was sent")
        within_ns = min(left_ns, target.timeout_ns)
        has_end = target.waits_for_end and not select
        first, last = await self._request(
            target, columns, Cause.ACTIVATION, within_ns, has_end=has_end, command=command
        )
        if first[0] is Reply.DONE:
            if last[0] is Reply.DONE:
                return None
            return command.result(Outcome.UNKNOWN, f"confirmed, but then: {last[1] or last[0].value}")
        reply, detail = first
        if reply in {Reply.REFUSED, Reply.UNSENT}:
            cause = RejectionCause.DEVICE if reply is Reply.REFUSED else None
            return command.result(Outcome.REJECTED, detail or reply.value, cause=cause)
        return command.result(Outcome.UNKNOWN, f"sent, {reply.value}")

    async def _request(
        self,
        target: Target,
        columns: tuple[Any, ...],
        cause: Cause,
        within_ns: int,
        *,
        has_end: bool = False,
        command: Command | None = None,
    ) -> tuple[ReplyWithReason, ReplyWithReason]:
        """Send a command and return the replies for its confirmation and, if `has_end`, its termination."""
        if target.type_id in TIMED:
            if not self._clock.is_synchronised():
                reason = f"the command needs a timestamp, but {unsynchronised_reason(self._clock)}"
                return (Reply.UNSENT, reason), _DONE
            columns = (*columns, self._zone.write(self._clock.wall_ns()))
        asdu = Asdu(
            target.type_id,
            cause,
            target.common_address,
            (target.address,),
            tuple([(column,) for column in columns]),
            originator=self._originator,
        )
        key = target.common_address, target.type_id, target.address
        pending = _Pending(target, cause + 1, asdu.columns, must_match=key in self._unanswered)
        if command is not None:  # the line asks from another task, which lacks the command's context
            pending.is_withdrawn = partial(copy_context().run, is_withdrawn, command, self._clock)
        self._pending[key] = pending
        try:
            with Attempt(within_ns / 1e9) as attempt:
                pending.mark_sending = partial(self._start_attempt, attempt)
                if reason := self._send(asdu, pending):
                    return (Reply.UNSENT, reason), _DONE
                if self._line is None:
                    pending.mark_sending()
                first = await _wait_for_reply(pending.answer, within_ns)
                if first[0] in {Reply.DONE, Reply.REFUSED}:
                    attempt.mark_answered()
            pending.mark_sending = lambda: None  # a line repeats a frame whose acknowledgement was lost
            if first[0] is Reply.SILENT and self._line is not None and self._line.withdraw(pending):
                return (Reply.UNSENT, "the station did not accept the command in time"), _DONE
            if first[0] is Reply.SILENT or (self._line is not None and first[0] in _UNCERTAIN):
                self._unanswered[key] = asdu.columns
            if first[0] is Reply.DONE and command is not None and not has_end:
                self._pass_on_termination(key, pending)
            if first[0] is not Reply.DONE or not has_end:
                return first, _DONE
            self.report_acceptance()
            return first, await _wait_for_reply(pending.end, target.timeout_ns)
        finally:
            if self._line is not None:
                self._line.withdraw(pending)
            if self._pending.get(key) is pending:
                del self._pending[key]


Executor: TypeAlias = CommandExecutor[Target, Action]


def _value_and_select(type_id: int, columns: Columns) -> tuple[object, bool]:
    """Return the value and the S/E bit of a command.

    Stations do not always echo its qualifier and timestamp.
    """
    family, first = COMMAND_OF[type_id].name, columns[0][0]
    if family in _STATES:
        return first & e.STATE_MASK, bool(first & e.SELECT)
    return first, family != "bitstring" and bool(columns[1][0] & e.SELECT)


def _rejection(asdu: Asdu, target: Target) -> ReplyWithReason:
    reason = describe_command_rejection(
        asdu.cause, type_id=target.type_id, address=target.address, selects=target.selects
    )
    return Reply.REFUSED, reason


async def _wait_for_reply(awaited: asyncio.Future[ReplyWithReason], within_ns: int) -> ReplyWithReason:
    done, _ = await asyncio.wait([awaited], timeout=within_ns / 1e9)
    return awaited.result() if done else (Reply.SILENT, "")
