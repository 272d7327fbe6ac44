"""Commands to stations: direct, or select before operate; what each answer means for who asked.

IEC 60870-5-101 §7.4.7: a selection and an execution are activations that the station confirms, positively or
not; an execution may end with a termination. A deactivation takes a selection back.
"""

from __future__ import annotations

import asyncio
import enum
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, TypeAlias

import msgspec

from drivers.iec104.information import COMMAND_OF, SWITCHES, TIMED, Columns
from drivers.iec104.intake import Intake
from drivers.iec104.refusals import command_refused
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire import elements as e
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.client.commands import CommandExecutor, DeviceCommands, command_bounds
from gateway.client.read_back import ReadBack
from gateway.core.clock import UNSYNCHRONISED, Clock
from gateway.core.command import Command, CommandResult, Outcome, RefusalCause
from gateway.core.figures import range_text
from gateway.core.point import Value
from gateway.core.single import as_singles, shortest_singles

COMMANDS, SELECTIONS = command_bounds("iec104", "stations")


class Reply(enum.Enum):
    """What became of one activation."""

    DONE = "confirmed"
    REFUSED = "refused"
    SILENT = "no answer in time"
    AMBIGUOUS = "refused, but the refusal may be that of an earlier command which had no answer in time"
    DIFFERENT = "but the station confirmed another value"
    LOST = "the link went down before the answer"
    UNSENT = "the link went down before it was sent"


Answer: TypeAlias = tuple[Reply, str]
"""With why, for people, where the station refused."""
_DONE: Final[Answer] = (Reply.DONE, "")
Key: TypeAlias = tuple[int, int, int]
"""Common address, type, object address: a station answers with the same."""


class Target(msgspec.Struct, frozen=True, kw_only=True):
    """How one tag is written."""

    common_address: int
    address: int
    type_id: int
    selects: bool = False
    qualifier: int = 0
    timeout_ns: int = 10_000_000_000
    waits_for_end: bool = False
    low: float | None = None
    high: float | None = None
    verify_within_ns: int = 0  # 0: the station's confirmation is enough
    column: int | None = None  # where the station reports what is written …
    reported_at: int | None = None  # … and the address of that object

    @property
    def is_switch(self) -> bool:
        """Whether it never waits for others."""
        return self.selects or COMMAND_OF[self.type_id].name in SWITCHES


_STATES: Final[Mapping[str, tuple[str, Mapping[float, int]]]] = {
    "single": ("true or false (or 1 or 0)", {0: 0, 1: 1}),
    "double": ("1 (off) or 2 (on)", {1: e.DoublePoint.OFF, 2: e.DoublePoint.ON}),
    "step": ("1 (lower) or 2 (higher)", {1: e.Step.LOWER, 2: e.Step.HIGHER}),
}


def elements(target: Target, value: Value, *, select: bool) -> tuple[Any, ...]:
    """The columns of a command without time. Raises ValueError, for people, for what cannot be written."""
    family = COMMAND_OF[target.type_id].name
    low, high = target.low, target.high
    if isinstance(value, int | float) and (
        (low is not None and not value >= low) or (high is not None and not value <= high)
    ):
        raise ValueError(f"found {value!r}, expected {range_text(low, high)}")
    if family in _STATES:
        words, states = _STATES[family]
        state = states.get(value) if isinstance(value, int | float) else None
        if state is None or (isinstance(value, bool) and family != "single"):
            raise ValueError(f"found {value!r}, expected {words}")
        return (e.command(state, pulse=target.qualifier, select=select),)
    if isinstance(value, bool | str | bytes | None):
        raise ValueError(f"found {value!r}, expected a number")
    made = COMMAND_OF[target.type_id].write(value, 0, 0)[0]
    if family == "bitstring":
        return (made,)
    if family == "float":
        made = as_singles([made])[0]  # as the answer will repeat it
    return made, target.qualifier | (e.SELECT if select else 0)


def set_point_value(target: Target, value: Value) -> Value:
    """Return `value` as the command's type holds it. Raises ValueError if it cannot be written."""
    family = COMMAND_OF[target.type_id].name
    if family in _STATES:
        return value
    raw: float = elements(target, value, select=False)[0]
    if family == "normalized":
        return raw / e.NORMALIZED_UNIT
    return shortest_singles([raw])[0] if family == "float" else raw


class _Pending:
    """One activation that the station has not answered; the token of its frame."""

    __slots__ = ("answer", "cause", "columns", "end", "sent", "target")

    def __init__(self, target: Target, cause: int, columns: Columns, *, must_match: bool) -> None:
        """`must_match`: only an answer that repeats `columns` counts, because an older one may still come."""
        self.target = target
        self.columns = columns
        loop = asyncio.get_running_loop()
        self.answer: asyncio.Future[Answer] = loop.create_future()
        self.end: asyncio.Future[Answer] = loop.create_future()  # its termination
        self.cause = cause  # of the answer that is awaited
        self.sent = columns if must_match else None


class StationCommands(DeviceCommands[Target, bool]):
    """The commands of one link. The owner hands it every ASDU of a command's type."""

    def __init__(
        self,
        *,
        intakes: Mapping[int, Intake],
        zone: Zone,
        clock: Clock,
        send: Callable[[Asdu, object], str],
        originator: int = 0,
    ) -> None:
        """`send(asdu, token)` sends it at once, or says why not. `intakes`, by common address."""
        self._intakes: Final = intakes
        self._zone: Final = zone
        self._clock: Final = clock
        self._send: Final = send
        self._originator: Final = originator
        self._pending: dict[Key, _Pending] = {}  # at most one for each target
        self._unanswered: dict[Key, Columns | None] = {}  # by target: the command whose answer may come late

    # What the owner tells

    def take(self, asdu: Asdu) -> bool:
        """An answer to a command; False where nobody waits for it."""
        found = False
        for address in asdu.addresses:
            key = asdu.common_address, asdu.type_id, address
            is_late = asdu.cause != Cause.ACTIVATION_TERMINATION and self._unanswered.get(key) == asdu.columns
            if is_late:
                self._unanswered[key] = None  # it is answered once
            pending = self._pending.get(key)
            if pending is None:
                continue
            found = True
            if asdu.cause == Cause.ACTIVATION_TERMINATION:
                if not pending.answer.done():
                    continue  # of a command before, which nobody waits for any more
                answer, awaited = (Reply.REFUSED, "the station ended it as failed"), pending.end
            elif asdu.cause >= Cause.UNKNOWN_TYPE or (
                asdu.cause == pending.cause and pending.sent in (None, asdu.columns)
            ):
                answer = (Reply.AMBIGUOUS, "") if is_late else _refusal(asdu, pending.target)
                awaited = pending.answer
            else:
                continue
            if not (asdu.negative or asdu.cause >= Cause.UNKNOWN_TYPE):
                answer = _DONE
                if asdu.cause == Cause.ACTIVATION_CONFIRMATION:
                    value, selects = _value_and_select(asdu.type_id, asdu.columns)
                    sent_value, sent_selects = _value_and_select(asdu.type_id, pending.columns)
                    if selects and not sent_selects:
                        continue  # a repeated confirmation of the selection
                    if value != sent_value:
                        answer = Reply.DIFFERENT, ""
            if not awaited.done():
                awaited.set_result(answer)
        return found

    def lost(self, unsent: list[object]) -> None:
        """The link is gone."""
        never = {id(token) for token in unsent}
        for pending in self._pending.values():
            for awaited in (pending.answer, pending.end):
                if not awaited.done():
                    awaited.set_result((Reply.UNSENT if id(pending) in never else Reply.LOST, ""))
        self._unanswered.clear()

    # DeviceCommands

    def objection(self, target: Target, value: Value) -> str:
        """Why the object cannot be given this value; empty where it can."""
        try:
            elements(target, value, select=False)
        except ValueError as error:
            return str(error)
        return ""

    def rounded(self, target: Target, value: Value) -> Value:
        """As `DeviceCommands.rounded`."""
        return set_point_value(target, value)

    def waits(self, target: Target) -> bool:
        """Set-points do."""
        return not target.is_switch

    def needs_selection(self, target: Target) -> bool:
        """As the configuration says."""
        return target.selects

    async def select(self, command: Command, target: Target) -> bool | CommandResult | None:
        """The selection lasts as long as the station says."""
        if COMMAND_OF[target.type_id].name == "bitstring":
            return None  # it has no room for it
        return await self._activate(command, target, select=True) or True

    async def operate(
        self,
        command: Command,
        target: Target,
        selection: bool | None,  # noqa: ARG002, FBT001 - the station knows it
    ) -> CommandResult | None:
        """None where the station confirmed it, and ended it where that is waited for."""
        return await self._activate(command, target, select=False)

    async def cancel(self, target: Target, value: Value, selection: bool) -> None:  # noqa: ARG002, FBT001 - as above
        """The station's answer changes nothing."""
        columns = elements(target, value, select=True)
        await self._ask(target, columns, Cause.DEACTIVATION, target.timeout_ns)

    def read_back(self, target: Target, value: Value) -> ReadBack | None:
        """The station's report of the object."""
        if target.column is None or not target.verify_within_ns:
            return None
        return ReadBack(
            watches=self._intakes[target.common_address].gathered.watches,
            column=target.column,
            expected=value,
            within_ns=target.verify_within_ns,
            ask=partial(self._read, target),
            least=1 / e.NORMALIZED_UNIT,  # it may go through 16 bits
        )

    # Parts

    def _read(self, target: Target) -> None:
        """One that changed nothing reports nothing; where this cannot be sent, a report may still come."""
        if target.reported_at is not None:
            where = target.common_address, (target.reported_at,)
            self._send(Asdu(TypeId.C_RD_NA_1, Cause.REQUEST, *where, originator=self._originator), None)

    async def _activate(self, command: Command, target: Target, *, select: bool) -> CommandResult | None:
        """None where the station confirmed it, and ended it where that is waited for."""
        if (target.common_address, target.type_id, target.address) in self._pending:
            reason = "a command for the same object is under way"
            return command.result(Outcome.REJECTED, reason, cause=RefusalCause.BUSY)
        columns = elements(target, command.value, select=select)
        left_ns = command.deadline_monotonic_ns - self._clock.monotonic_ns()
        if left_ns <= 0:
            return command.result(Outcome.EXPIRED, "its time ran out before it was sent")
        within_ns = min(left_ns, target.timeout_ns)
        has_end = target.waits_for_end and not select
        first, last = await self._ask(target, columns, Cause.ACTIVATION, within_ns, has_end=has_end)
        if first[0] is Reply.DONE:
            if last[0] is Reply.DONE:
                return None
            return command.result(Outcome.UNKNOWN, f"confirmed, and then: {last[1] or last[0].value}")
        reply, why = first
        if reply in {Reply.REFUSED, Reply.UNSENT}:
            cause = RefusalCause.DEVICE if reply is Reply.REFUSED else None
            return command.result(Outcome.REJECTED, why or reply.value, cause=cause)
        return command.result(Outcome.UNKNOWN, f"sent, {reply.value}")

    async def _ask(
        self, target: Target, columns: tuple[Any, ...], cause: Cause, within_ns: int, *, has_end: bool = False
    ) -> tuple[Answer, Answer]:
        """The confirmation and, where there is one, the termination."""
        if target.type_id in TIMED:
            if not self._clock.is_synchronised():
                return (Reply.UNSENT, f"it needs a time, and {UNSYNCHRONISED}"), _DONE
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
        self._pending[key] = pending
        try:
            why = self._send(asdu, pending)
            if why:
                return (Reply.UNSENT, why), _DONE
            first = await _within(pending.answer, within_ns)
            if first[0] is Reply.SILENT:
                self._unanswered[key] = asdu.columns
            if first[0] is not Reply.DONE or not has_end:
                return first, _DONE
            return first, await _within(pending.end, target.timeout_ns)
        finally:
            if self._pending.get(key) is pending:
                del self._pending[key]


Executor: TypeAlias = CommandExecutor[Target, bool]


def _value_and_select(type_id: int, columns: Columns) -> tuple[object, bool]:
    """Return the value and the S/E bit of a command. Stations do not always repeat its qualifier and time."""
    family, first = COMMAND_OF[type_id].name, columns[0][0]
    if family in _STATES:
        return first & e.STATE_MASK, bool(first & e.SELECT)
    return first, family != "bitstring" and bool(columns[1][0] & e.SELECT)


def _refusal(asdu: Asdu, target: Target) -> Answer:
    why = command_refused(asdu.cause, type_id=target.type_id, address=target.address, selects=target.selects)
    return Reply.REFUSED, why


async def _within(awaited: asyncio.Future[Answer], within_ns: int) -> Answer:
    done, _ = await asyncio.wait([awaited], timeout=within_ns / 1e9)
    return awaited.result() if done else (Reply.SILENT, "")
