"""Filters and pages the alarm list, and acknowledges all alarms that match a filter."""

from __future__ import annotations

import heapq
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Final, Literal, TypeAlias

import msgspec

from gateway.api.query_types import about
from gateway.core.alarms import AlarmAction, AlarmPriority, AlarmState
from gateway.core.clock import NS_PER_S, Clock
from gateway.features.alarms.operating.actions import Request
from gateway.features.alarms.payloads import AlarmView, alarm_view

if TYPE_CHECKING:  # a site without alarms needs only the request and response types
    from gateway.features.alarms.evaluation.register import AlarmRegister
    from gateway.features.alarms.operating.operator_actions import OperatorActions

# Limit (Console): Alarms in one response of `GET /api/v1/alarms/list`.
# Beyond: 400.
PAGE_MAX: Final = 500
# Limit (Console): Characters in the `text` or `device` of an alarm filter.
# Beyond: 400.
FILTER_CHARACTERS_MAX: Final = 200
STALE_NS: Final = 24 * 3600 * NS_PER_S  # ISA-18.2 calls an alarm stale if it stays active for this long
REASONS_MAX: Final = 10  # rejection reasons in one response

StateFilter: TypeAlias = Literal["attention", "unacknowledged", "active", "silenced", "all"]
_Text: TypeAlias = Annotated[str, msgspec.Meta(max_length=FILTER_CHARACTERS_MAX)]


def _is_waiting(state: AlarmState) -> bool:
    """Return whether the alarm waits for an acknowledgement."""
    return (state.is_latched or not state.is_acknowledged) and not state.is_silenced_by_operator


_STATES: Final[dict[StateFilter, Callable[[AlarmState], bool]]] = {
    "attention": lambda state: not state.is_silenced_by_operator,
    "unacknowledged": _is_waiting,
    "active": lambda state: state.is_active and not state.is_silenced_by_operator,
    "silenced": lambda state: state.is_silenced_by_operator,
    "all": lambda _: True,
}


class AlarmSelection(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A filter for the alarm list. An alarm must match every field."""

    state: Annotated[
        StateFilter, about("`silenced`: shelved or out of service. `attention`: all others.")
    ] = "attention"
    priority: Annotated[Literal["low", "medium", "high", "urgent"], about("The lowest priority.")] = "low"
    text: Annotated[_Text, about("Words that occur in the alarm's name or text, in any case.")] = ""
    device: Annotated[_Text, about("The name of a device. Default: all devices.")] = ""


class AlarmQuery(AlarmSelection, frozen=True, kw_only=True):
    """A filter and a page of the alarm list."""

    offset: Annotated[int, msgspec.Meta(ge=0), about("The number of matching alarms to skip.")] = 0
    limit: Annotated[int, msgspec.Meta(ge=0, le=PAGE_MAX), about("The size of the page.")] = 50


class AcknowledgeAll(AlarmSelection, frozen=True, kw_only=True):
    """A request to acknowledge the alarms that match a filter."""

    sequence: Annotated[
        int, about("The `sequence` of the list that you saw. Alarms that appeared later are not changed.")
    ]
    why: Annotated[str, about("A comment.")] = ""


class AlarmPage(msgspec.Struct, frozen=True, kw_only=True):
    """One page of the matching alarms: unacknowledged first, then by priority, then newest first."""

    alarms: tuple[AlarmView, ...]
    offset: int = 0
    count: int  # matching alarms on all pages
    unacknowledged: int = 0  # of `count`, excluding silenced alarms
    stale: int = 0  # of `count`: active for more than 24 hours
    silenced: int = 0  # alarms that match apart from `state`, and are shelved or out of service
    flood: bool = False
    lacks_connection_alarms: bool = False  # they are off only because there is no `alarms` section
    sequence: int  # the number of the last change to any alarm


class Acknowledged(msgspec.Struct, frozen=True, kw_only=True):
    """The result of acknowledging all alarms that match a filter."""

    acknowledged: int
    newer: int = 0  # matching alarms that appeared after `sequence`, and are still unacknowledged
    refused: tuple[str, ...] = ()  # the first reasons why alarms were not acknowledged


class AlarmSearch:
    """Searches the listed alarms."""

    def __init__(self, register: AlarmRegister, actions: OperatorActions, clock: Clock) -> None:
        self._register: Final = register
        self._actions: Final = actions
        self._clock: Final = clock

    def page(self, query: AlarmQuery) -> AlarmPage:
        """Return one page of the matching alarms."""
        candidates = self._candidates(query)
        states = list(filter(_STATES[query.state], candidates))
        first = heapq.nsmallest(min(query.offset + query.limit, len(states)), states, key=_order)
        stale_ns = self._clock.wall_ns() - STALE_NS
        return AlarmPage(
            alarms=tuple(map(alarm_view, first[query.offset :])),
            offset=query.offset,
            count=len(states),
            unacknowledged=sum(map(_is_waiting, states)),
            stale=sum(state.is_active and 0 < (state.onset_ns or 0) < stale_ns for state in states),
            silenced=sum(state.is_silenced_by_operator for state in candidates),
            flood=self._register.flood.is_flood,
            sequence=self._register.last,
        )

    async def acknowledge(self, request: AcknowledgeAll, *, by: str) -> Acknowledged:
        """Acknowledge, with one write, the matching alarms that were waiting at `request.sequence`."""
        waiting = list(filter(_is_waiting, filter(_STATES[request.state], self._candidates(request))))
        names = [
            state.name
            for state in waiting
            if max(state.onset_sequence, self._register.get(state.name).unsilenced_sequence)
            <= request.sequence
        ]
        action = Request(
            action=AlarmAction.ACKNOWLEDGE, by=by, comment=request.why, sequence=request.sequence
        )
        reasons = list(filter(None, (await self._actions.execute(action, names)).values()))
        return Acknowledged(
            acknowledged=len(names) - len(reasons),
            newer=len(waiting) - len(names),
            refused=tuple(dict.fromkeys(reasons))[:REASONS_MAX],
        )

    def _candidates(self, selection: AlarmSelection) -> list[AlarmState]:
        """Return the listed alarms that match the selection, apart from its `state`."""
        lowest = AlarmPriority[selection.priority.upper()]
        states = [alarm.state for alarm in self._register.list_alarms() if alarm.state.priority >= lowest]
        if selection.device:
            states = [state for state in states if state.device == selection.device]
        if words := set(selection.text.casefold().split()):
            texts = (f"{state.name} {state.text}".casefold() for state in states)
            states = [
                state
                for state, text in zip(states, texts, strict=True)
                if all(word in text for word in words)
            ]
        return states


def _order(state: AlarmState) -> tuple[bool, bool, int, int, str, str]:
    return (
        state.is_silenced_by_operator,
        not _is_waiting(state),
        -state.priority,
        -(state.onset_ns or state.changed_ns),
        state.source,
        state.condition,
    )
