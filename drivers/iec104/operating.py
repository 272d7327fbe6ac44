"""Commands of a client: directly, or selected and then executed. The gatekeeper judges each of them."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

import msgspec

from drivers.iec104.information import COMMAND_OF
from drivers.iec104.served import ServedObject
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import LAYOUTS, NORMALIZED_UNIT, SELECT, STATE_MASK, DoublePoint
from drivers.iec104.wire.terms import Cause
from gateway.core.command import CommandResult, Outcome, RefusalCause
from gateway.core.point import Value, ValueType
from gateway.core.ports import CommandService
from gateway.core.single import shortest_singles
from gateway.core.tasks import Launch

CROWDED: Final = "too many commands"
UNDER_WAY_MAX: Final = 32  # commands of one client, and as many selections; one more is refused
_DONE: Final = frozenset({Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED})

Reply: TypeAlias = Callable[..., None]
"""(the client's ASDU, cause, negative=…, reason=…): mirror it"""


class Selection(msgspec.Struct, eq=False):
    """An object that a client selected. `id`: the gatekeeper's, empty until it answered."""

    type_id: int
    value: Value
    until_ns: int
    id: str = ""


class Operator:
    """The commands of one connection."""

    def __init__(
        self,
        *,
        command_service: CommandService,
        launch: Launch,
        issuer: str,
        reply: Reply,
        now_ns: Callable[[], int],
        select_ns: int,
        returns: dict[tuple[int, int], int],
    ) -> None:
        """`select_ns`: how long a selection holds. `now_ns`: the monotonic clock.

        `returns`: where it is noted which objects were commanded, and when.
        """
        self._returns: Final = returns
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._issuer: Final = issuer
        self._reply: Final = reply
        self._now_ns: Final = now_ns
        self._select_ns: Final = select_ns
        self._selections: dict[ServedObject, Selection] = {}  # at most UNDER_WAY_MAX
        self.under_way = 0

    def take(self, asdu: Asdu, served: ServedObject) -> None:
        """A command for an object that takes such a one; its cause is activation or deactivation."""
        value = commanded(asdu, served)
        if asdu.cause == Cause.DEACTIVATION:
            self._deactivate(asdu, served)
        elif value is None:
            self._refuse(asdu, _REASONS[RefusalCause.VALUE])
        elif asdu.test:  # answered, and nothing is done
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION)
        elif self.under_way >= UNDER_WAY_MAX or len(self._selections) >= UNDER_WAY_MAX:
            self._refuse(asdu, CROWDED)
        elif is_select(asdu):
            self._select(asdu, served, value)
        else:
            self._execute(asdu, served, value)

    def _refuse(self, asdu: Asdu, reason: str) -> None:
        self._reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=True, reason=reason)

    def close(self) -> None:
        """The client is gone: its selections are cancelled. Commands under way go on: they were taken."""
        for selection in self._selections.values():
            self._cancel(selection)
        self._selections.clear()

    def expire(self) -> None:
        """Cancel selections whose time is over. Call it each second."""
        now_ns = self._now_ns()
        for served, selection in list(self._selections.items()):
            if selection.until_ns <= now_ns:
                self._forget(served)

    # Select before operate

    def _select(self, asdu: Asdu, served: ServedObject, value: Value) -> None:
        self._forget(served)  # a new selection takes the place of the one before
        selection = Selection(asdu.type_id, value, self._now_ns() + self._select_ns)
        self._selections[served] = selection
        self.under_way += 1
        self._launch("iec104 select", self._ask_selection(asdu, served, selection))

    async def _ask_selection(self, asdu: Asdu, served: ServedObject, selection: Selection) -> None:
        point = served.point
        is_selected = False
        result: CommandResult | None = None
        try:
            result = await self._command_service.select(
                point.device, point.tag, selection.value, issuer=self._issuer
            )
            is_selected = result.outcome is Outcome.ACCEPTED
            if is_selected:
                selection.id = result.id
                if self._selections.get(served) is not selection:  # given up meanwhile
                    is_selected = False
                    await self._command_service.cancel(result.id)
        finally:
            self.under_way -= 1
            if not is_selected and self._selections.get(served) is selection:
                del self._selections[served]
            reason = _reason(result)
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=not is_selected, reason=reason)

    def _deactivate(self, asdu: Asdu, served: ServedObject) -> None:
        was_selected = self._forget(served)
        self._reply(asdu, Cause.DEACTIVATION_CONFIRMATION, negative=not was_selected)

    def _forget(self, served: ServedObject) -> bool:
        selection = self._selections.pop(served, None)
        if selection is None:
            return False
        self._cancel(selection)
        return True

    def _cancel(self, selection: Selection) -> None:
        if selection.id:
            self._launch("iec104 cancel", self._command_service.cancel(selection.id))

    # Execute

    def _execute(self, asdu: Asdu, served: ServedObject, value: Value) -> None:
        selection = self._selections.get(served)
        fits = selection is None or (selection.id and selection.value == value)
        is_selected = selection is not None and selection.until_ns > self._now_ns()
        if not fits or (served.needs_select and not is_selected):
            self._forget(served)
            self._refuse(asdu, _REASONS[RefusalCause.NOT_SELECTED])
            return
        if selection is not None:
            del self._selections[served]
        self.under_way += 1
        self._launch("iec104 command", self._send_to_device(asdu, served, value, selection))

    async def _send_to_device(
        self, asdu: Asdu, served: ServedObject, value: Value, selection: Selection | None
    ) -> None:
        """Confirmed with its outcome: what the device refused, or did not answer, is refused here too."""
        point, place = served.point, (served.common_address, served.address)
        self._returns.pop(place, None)  # the newest stands last
        self._returns[place] = self._now_ns()  # at once: the change may come before the confirmation
        result: CommandResult | None = None
        try:
            result = await self._command_service.command(
                point.device,
                point.tag,
                value,
                issuer=self._issuer,
                selection="" if selection is None else selection.id,
            )
        finally:
            self.under_way -= 1
            is_done = result is not None and result.outcome in _DONE
            reason = _reason(result)
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=not is_done, reason=reason)
            if is_done:
                self._reply(asdu, Cause.ACTIVATION_TERMINATION)
            else:
                self._returns.pop(place, None)


_REASONS: Final[Mapping[RefusalCause, str]] = MappingProxyType(
    {
        RefusalCause.VALUE: "a value that the point cannot have",
        RefusalCause.BUSY: "busy with another command",
        RefusalCause.SELECTED: "selected by somebody else",
        RefusalCause.NOT_SELECTED: "not selected, or for another value",
        RefusalCause.INHIBITED: "inhibited",
        RefusalCause.OFFLINE: "device offline",
    }
)
"""What negative confirmations are counted under: the protocol has one answer for all of them."""


def _reason(result: CommandResult | None) -> str:
    cause = None if result is None else result.cause
    return "not carried out" if cause is None else _REASONS.get(cause, "not carried out")


def is_select(asdu: Asdu) -> bool:
    """Whether a command selects (S/E). Bitstrings have no such bit: they are executed."""
    if COMMAND_OF[asdu.type_id].name == "bitstring":
        return False
    has_qos = "qos" in LAYOUTS[asdu.type_id].fields
    return bool(asdu.columns[1 if has_qos else 0][0] & SELECT)


def commanded(asdu: Asdu, served: ServedObject) -> Value:
    """The value that a command writes, as the point has it; None for one that is not permitted."""
    family, raw = COMMAND_OF[asdu.type_id].name, asdu.columns[0][0]
    kind = served.point.type
    if family in {"single", "double", "step"}:
        state = raw & (1 if family == "single" else STATE_MASK)
        if family != "single" and state not in {1, 2}:  # §7.2.6.16 and §7.2.6.17
            return None
        if kind is ValueType.BOOL:
            return bool(state) if family == "single" else state == DoublePoint.ON
        return float(state) if kind is ValueType.FLOAT else state
    number = raw / NORMALIZED_UNIT if family == "normalized" else raw
    if family == "float":
        if not math.isfinite(number):
            return None
        number = shortest_singles([number])[0]
    if served.scale != 1.0:
        number *= served.scale
    if kind is ValueType.FLOAT:
        return float(number)
    whole = round(number)
    return whole if abs(whole - number) < _WHOLE else None


_WHOLE: Final = 1e-6  # what a whole number may be off for having been multiplied
