"""Handle a client's commands, direct or select-before-operate. The command service authorises each one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Final, TypeAlias

import msgspec

from drivers.iec104.information import COMMAND_OF, QU, qualifier_name
from drivers.iec104.serving.mirrors import Mirror, Mirrors
from drivers.iec104.serving.served import ServedObject
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import LAYOUTS, QL_MASK, QOC_MASK, QOC_SHIFT, SELECT, SPI, STATE_MASK, Pulse
from drivers.iec104.wire.terms import Cause
from gateway.core.command import SET, Action, CommandResult, Operation, Outcome, Qualifier, RejectionCause
from gateway.core.point import Value
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch
from gateway.core.values.conversion import ConversionError, step_operation
from gateway.core.values.point_kind import DOUBLE_OFF, PointKind

TOO_MANY_COMMANDS: Final = "too many commands"
# Limit (IEC 104): Commands of one control centre that wait or are in progress, and its selections.
# Beyond: The command gets a negative confirmation, and health warns.
IN_PROGRESS_MAX: Final = 1024
_AUDITED_MAX: Final = 256  # rejections above that limit that wait for the audit; others are only counted
_DONE: Final = frozenset({Outcome.ACCEPTED, Outcome.SENT, Outcome.VERIFIED})

_Key: TypeAlias = tuple[int, int]
"""The common address and the address of a command. Unlike its object, it outlasts a reload."""
Reply: TypeAlias = Callable[..., None]
"""Mirrors a request back to the client: (the client's ASDU, cause, negative=…, reason=…)"""


class Selection(msgspec.Struct, eq=False):
    """An object that a client has selected.

    `id` comes from the command service and is empty until it responds.
    """

    type_id: int
    value: Value
    action: Action
    until_ns: int
    id: str = ""


class CommandHandler:
    """Handles the commands of one connection."""

    def __init__(
        self,
        *,
        command_service: CommandService,
        launch: Launch,
        issuer: str,
        reply: Reply,
        now_ns: Callable[[], int],
        select_ns: int,
        mirrors: Mirrors,
    ) -> None:
        """`select_ns` is how long a selection stays valid, and `now_ns` is the monotonic clock."""
        self._mirrors: Final = mirrors
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._issuer: Final = issuer
        self._reply: Final = reply
        self._now_ns: Final = now_ns
        self._select_ns: Final = select_ns
        self._selections: dict[_Key, Selection] = {}  # at most IN_PROGRESS_MAX
        self.in_progress = 0

    def handle(self, asdu: Asdu, served: ServedObject) -> None:
        """Handle an activation or deactivation for an object that accepts this command type."""
        if asdu.cause == Cause.DEACTIVATION:
            self._deactivate(asdu, served)
        elif self.in_progress >= IN_PROGRESS_MAX + _AUDITED_MAX:
            self._reject(asdu, TOO_MANY_COMMANDS)
        else:
            self._activate(asdu, served)

    def _activate(self, asdu: Asdu, served: ServedObject) -> None:
        conversion = served.conversion
        sent, action = _decode(asdu)
        if max(self.in_progress, len(self._selections)) >= IN_PROGRESS_MAX:
            reason = f"{IN_PROGRESS_MAX} commands of this client are already in progress"
            self._reject_audited(asdu, served, reason, RejectionCause.CROWDED)
            return
        try:
            value = conversion.from_wire(sent, action)
        except ConversionError as error:
            self._reject_audited(asdu, served, str(error), conversion.refusal_cause())
            return
        action = conversion.action_from_wire(action)
        if asdu.test:  # a test command is confirmed but not executed
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION)
        elif self._mirrors.is_moving(served):
            self._drop_selection(served)
            reason = "the switch has not reached the position of its last command"
            self._reject_audited(asdu, served, reason, RejectionCause.BUSY)
        elif is_select(asdu):
            self._select(asdu, served, value, action)
        else:
            self._execute(asdu, served, value, action)

    def _reject_audited(self, asdu: Asdu, served: ServedObject, reason: str, cause: RejectionCause) -> None:
        self.in_progress += 1
        self._launch("iec104 reject", self._audit_rejection(asdu, served, reason, cause))

    async def _audit_rejection(
        self, asdu: Asdu, served: ServedObject, reason: str, cause: RejectionCause
    ) -> None:
        point, (sent, action) = served.point, _decode(asdu)
        try:
            if not asdu.test:
                await self._command_service.reject(
                    point.device,
                    point.tag,
                    sent,
                    issuer=self._issuer,
                    reason=reason,
                    cause=cause,
                    action=action,
                )
        finally:
            self.in_progress -= 1
            self._reject(asdu, _REASONS[cause])

    def _reject(self, asdu: Asdu, reason: str) -> None:
        self._reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=True, reason=reason)

    def close(self) -> None:
        """Cancel the client's selections after it has disconnected.

        Commands in progress were already accepted and continue.
        """
        for selection in self._selections.values():
            self._cancel(selection)
        self._selections.clear()

    def expire(self) -> None:
        """Cancel expired selections. Call this once per second."""
        now_ns = self._now_ns()
        for key, selection in list(self._selections.items()):
            if selection.until_ns <= now_ns:
                self._cancel(self._selections.pop(key))

    # Select before operate

    def _select(self, asdu: Asdu, served: ServedObject, value: Value, action: Action) -> None:
        self._drop_selection(served)  # a new selection replaces the previous one
        selection = Selection(asdu.type_id, value, action, self._now_ns() + self._select_ns)
        self._selections[_key(served)] = selection
        self.in_progress += 1
        self._launch("iec104 select", self._request_selection(asdu, served, selection))

    async def _request_selection(self, asdu: Asdu, served: ServedObject, selection: Selection) -> None:
        point = served.point
        is_selected = False
        result: CommandResult | None = None
        try:
            result = await self._command_service.select(
                point.device, point.tag, selection.value, issuer=self._issuer, action=selection.action
            )
            is_selected = result.outcome is Outcome.ACCEPTED
            if is_selected:
                selection.id = result.id
                if self._selections.get(_key(served)) is not selection:  # cancelled in the meantime
                    is_selected = False
                    await self._command_service.cancel(result.id)
        finally:
            self.in_progress -= 1
            if not is_selected and self._selections.get(_key(served)) is selection:
                del self._selections[_key(served)]
            reason = _reason(result)
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=not is_selected, reason=reason)

    def _deactivate(self, asdu: Asdu, served: ServedObject) -> None:
        was_selected = self._drop_selection(served)
        self._reply(asdu, Cause.DEACTIVATION_CONFIRMATION, negative=not was_selected)

    def _drop_selection(self, served: ServedObject) -> bool:
        selection = self._selections.pop(_key(served), None)
        if selection is None:
            return False
        self._cancel(selection)
        return True

    def _cancel(self, selection: Selection) -> None:
        if selection.id:
            self._launch("iec104 cancel", self._command_service.cancel(selection.id))

    # Execute

    def _execute(self, asdu: Asdu, served: ServedObject, value: Value, action: Action) -> None:
        selection = self._selections.get(_key(served))
        fits = selection is None or (selection.id and (selection.value, selection.action) == (value, action))
        is_selected = selection is not None and selection.until_ns > self._now_ns()
        if not fits or (served.needs_select and not is_selected):
            self._drop_selection(served)
            self._reject(asdu, _REASONS[RejectionCause.NOT_SELECTED])
            return
        if selection is not None:
            del self._selections[_key(served)]
        self.in_progress += 1
        self._launch("iec104 command", self._operate(asdu, served, value, action, selection))

    async def _operate(
        self, asdu: Asdu, served: ServedObject, value: Value, action: Action, selection: Selection | None
    ) -> None:
        """Execute a command, and terminate it after its mirror if it has one."""
        mask = {PointKind.SWITCH: SPI, PointKind.DOUBLE: STATE_MASK}.get(served.family.kind)
        state = asdu.columns[0][0] & mask if mask and action.operation is Operation.SET else None
        with self._mirrors.expect(served, value, state=state) as mirror:
            if await self._send_to_device(asdu, mirror, action, selection):
                is_done = await self._mirrors.complete(mirror)
                self._reply(asdu, Cause.ACTIVATION_TERMINATION, negative=not is_done, reason="not completed")

    async def _send_to_device(
        self, asdu: Asdu, mirror: Mirror, action: Action, selection: Selection | None
    ) -> bool:
        """Execute and confirm a command, and return whether it was executed.

        The confirmation is negative if the device rejected it or did not respond. If the device accepts it
        and fails later, the confirmation is positive and the termination negative.
        """
        point = mirror.served.point
        result: CommandResult | None = None
        is_confirmed = False

        def confirm() -> None:
            nonlocal is_confirmed
            is_confirmed = True
            self._reply(asdu, Cause.ACTIVATION_CONFIRMATION)
            self._mirrors.release(mirror)

        try:
            result = await self._command_service.command(
                point.device,
                point.tag,
                mirror.value,
                issuer=self._issuer,
                selection="" if selection is None else selection.id,
                action=action,
                on_accepted=confirm,
            )
        finally:
            self.in_progress -= 1
            is_done = result is not None and result.outcome in _DONE
            if not is_done:
                cause = Cause.ACTIVATION_TERMINATION if is_confirmed else Cause.ACTIVATION_CONFIRMATION
                self._reply(asdu, cause, negative=True, reason=_reason(result))
            elif not is_confirmed:
                confirm()
        return is_done


_REASONS: Final[Mapping[RejectionCause, str]] = MappingProxyType(
    {
        RejectionCause.VALUE: "a value that the point cannot have",
        RejectionCause.OPERATION: "an operation that the point cannot perform",
        RejectionCause.BUSY: "busy with another command",
        RejectionCause.SELECTED: "selected by somebody else",
        RejectionCause.NOT_SELECTED: "not selected, or for another value",
        RejectionCause.INHIBITED: "inhibited",
        RejectionCause.STANDBY: "gateway not active",
        RejectionCause.OFFLINE: "device offline",
        RejectionCause.CROWDED: TOO_MANY_COMMANDS,
    }
)
"""The labels under which negative confirmations are counted.

The protocol itself does not distinguish the reasons.
"""


def _key(served: ServedObject) -> _Key:
    return served.common_address, served.command_address


def _reason(result: CommandResult | None) -> str:
    cause = None if result is None else result.cause
    return "not carried out" if cause is None else _REASONS.get(cause, "not carried out")


def is_select(asdu: Asdu) -> bool:
    """Return whether a command has the select bit (S/E) set.

    Bitstring commands have no such bit and are always executed.
    """
    if COMMAND_OF[asdu.type_id].name == "bitstring":
        return False
    has_qos = "qos" in LAYOUTS[asdu.type_id].fields
    return bool(asdu.columns[1 if has_qos else 0][0] & SELECT)


def _decode(asdu: Asdu) -> tuple[Value, Action]:
    """Return the value of a command in its wire form, and what it asks for: §7.2.6.15 to §7.2.6.17."""
    family, raw = COMMAND_OF[asdu.type_id], asdu.columns[0][0]
    name = qualifier_name(asdu.type_id)
    if name != QU:
        code = asdu.columns[1][0] & QL_MASK if name else 0
        return raw, Action(qualifier=Qualifier(name, code)) if code else SET
    code, state = raw >> QOC_SHIFT & QOC_MASK, raw & STATE_MASK
    is_pulse = code in {Pulse.SHORT, Pulse.LONG}
    if family.kind is PointKind.SWITCH:
        state = bool(raw & SPI)
        operation, is_off = Operation.PULSE if is_pulse else Operation.SET, not state
    elif family.kind is PointKind.STEP:
        operation, is_off = step_operation(state) or Operation.SET, False
    else:
        operation, is_off = Operation.SET, state == DOUBLE_OFF
    has_qualifier = code > Pulse.PERSISTENT or (is_pulse and operation is not Operation.PULSE)
    return state, Action(
        operation,
        is_long_pulse=code == Pulse.LONG,
        is_short_pulse=code == Pulse.SHORT,
        qualifier=Qualifier(QU, code, is_optional=is_pulse or is_off) if has_qualifier else None,
    )
