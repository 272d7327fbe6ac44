"""The standard methods that change an alarm, mapped to operations of the alarm engine."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final, TypeAlias

import msgspec

from drivers.opcua.alarms.condition import event_sequence_number
from drivers.opcua.methods.method import Argument
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType
from gateway.core.alarms import Alarms, AlarmState
from gateway.core.role import Role

SHELVING: Final = "ShelvingState"
"""The child of an alarm that has the shelving methods. Clients may also call them on the alarm itself."""

_SHELVED_MS_MAX: Final = 366 * 86_400_000.0
_EVENT: Final = (
    Argument(name="EventId", type=BuiltInType.BYTE_STRING),
    Argument(name="Comment", type=BuiltInType.LOCALIZED_TEXT),
)

ActionHandler: TypeAlias = Callable[[Alarms, AlarmState, str, Sequence[Any]], Awaitable[StatusCode | str]]
"""An action handler: `(alarms, alarm, issuer, arguments)`.

It returns a status code, or the alarm engine's rejection reason, which is "" on success.
"""


class Action(msgspec.Struct, frozen=True, kw_only=True):
    """A standard alarm method.

    `refused` is the status to return if the alarm engine rejects the operation.
    """

    name: str
    act: ActionHandler
    refused: StatusCode = StatusCode.BadInvalidState
    inputs: tuple[Argument, ...] = ()
    part: str = ""  # the alarm's child that has the method; empty for the alarm itself
    role: Role = Role.OPERATOR


async def _acknowledge(alarms: Alarms, state: AlarmState, by: str, values: Sequence[Any]) -> StatusCode | str:
    sequence = event_sequence_number(state, values[0] or b"")
    if sequence is None:
        return StatusCode.BadEventIdUnknown
    if state.is_acknowledged and not state.is_latched:
        return StatusCode.BadConditionBranchAlreadyAcked
    return await alarms.acknowledge(state.name, by=by, comment=values[1].text or "", sequence=sequence)


async def _confirm(alarms: Alarms, state: AlarmState, by: str, values: Sequence[Any]) -> StatusCode | str:
    sequence = event_sequence_number(state, values[0] or b"")
    if sequence is None:
        return StatusCode.BadEventIdUnknown
    if state.is_confirmed:
        return StatusCode.BadConditionBranchAlreadyConfirmed
    return await alarms.confirm(state.name, by=by, comment=values[1].text or "", sequence=sequence)


async def _comment(alarms: Alarms, state: AlarmState, by: str, values: Sequence[Any]) -> StatusCode | str:
    if event_sequence_number(state, values[0] or b"") is None:
        return StatusCode.BadEventIdUnknown
    return await alarms.comment(state.name, values[1].text or "", by=by)


async def _shelve(alarms: Alarms, state: AlarmState, by: str, values: Sequence[Any]) -> StatusCode | str:
    if not 0 < values[0] < _SHELVED_MS_MAX:
        return StatusCode.BadShelvingTimeOutOfRange
    return await alarms.shelve(state.name, for_ns=int(values[0] * 1e6), by=by)


async def _shelve_once(
    alarms: Alarms, state: AlarmState, by: str, _values: Sequence[Any]
) -> StatusCode | str:
    if state.is_shelved_once:
        return StatusCode.BadConditionAlreadyShelved
    return await alarms.shelve(state.name, for_ns=None, by=by, once=True)


async def _unshelve(alarms: Alarms, state: AlarmState, by: str, _values: Sequence[Any]) -> StatusCode | str:
    if state.shelved_until_ns is None:
        return StatusCode.BadConditionNotShelved
    return await alarms.unshelve(state.name, by=by)


async def _remove_from_service(
    alarms: Alarms, state: AlarmState, by: str, _values: Sequence[Any]
) -> StatusCode | str:
    if state.is_out_of_service:
        return StatusCode.BadInvalidState
    return await alarms.take_out_of_service(state.name, by=by)


async def _return_to_service(
    alarms: Alarms, state: AlarmState, by: str, _values: Sequence[Any]
) -> StatusCode | str:
    if not state.is_out_of_service:
        return StatusCode.BadInvalidState
    return await alarms.return_to_service(state.name, by=by)


async def _enable(*_: Any) -> StatusCode | str:
    return StatusCode.BadConditionAlreadyEnabled


async def _disable(*_: Any) -> StatusCode | str:
    """Reject Disable, because only the configuration enables alarms.

    Take an alarm out of service to silence it.
    """
    return StatusCode.BadNotSupported


ACTIONS: Final[Mapping[int, Action]] = {
    9027: Action(name="Enable", act=_enable),
    9028: Action(name="Disable", act=_disable),
    9029: Action(name="AddComment", act=_comment, inputs=_EVENT),
    9111: Action(name="Acknowledge", act=_acknowledge, inputs=_EVENT, refused=StatusCode.BadEventIdUnknown),
    9113: Action(name="Confirm", act=_confirm, inputs=_EVENT),
    17869: Action(name="RemoveFromService", act=_remove_from_service, role=Role.ENGINEER),
    17870: Action(name="PlaceInService", act=_return_to_service, role=Role.ENGINEER),
    2947: Action(name="Unshelve", act=_unshelve, part=SHELVING),
    2948: Action(name="OneShotShelve", act=_shelve_once, part=SHELVING),
    2949: Action(
        name="TimedShelve",
        act=_shelve,
        part=SHELVING,
        inputs=(Argument(name="ShelvingTime", type=BuiltInType.DOUBLE),),
        refused=StatusCode.BadShelvingTimeOutOfRange,
    ),
}
"""The standard alarm methods, by the numeric ID of the method's node."""
