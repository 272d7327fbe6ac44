"""Judges the site from the verdicts on its components and the states of its tags, and ranks the causes."""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from gateway.config.site import DeviceSpec
from gateway.core.formatting import count
from gateway.core.health.attention import Attention, AttentionCause, TagState, describe_state
from gateway.core.health.components import JOURNAL_NAME, ComponentKind, ComponentState, component_id
from gateway.core.point import Layout
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.tag_states import TagStates
from gateway.pipeline.status.verdicts import Verdict

_LOSSES: Final = component_id(ComponentKind.SERVICE, "losses")
_JOURNAL: Final = component_id(ComponentKind.JOURNAL, JOURNAL_NAME)


class _Rank(enum.IntEnum):
    DATA_AT_RISK = enum.auto()
    DOWN = enum.auto()
    DEGRADED = enum.auto()
    TAGS = enum.auto()


_Ranked: TypeAlias = tuple[_Rank, AttentionCause]


def assess_site(
    report: HealthReport,
    states: TagStates,
    devices: Mapping[str, DeviceSpec],
    is_consequence: Callable[[str], bool],
    layouts: Iterable[Layout],
    *,
    has_losses: bool,
) -> Attention:
    """Return the judgement of the site.

    A faulty tag is a cause only if its device and link work, and `is_consequence` is false for its name.
    `has_losses` is true while a data loss awaits acknowledgement.
    """
    states = {layout: row for layout, row in states.items() if not layout.is_inner}
    totals = Counter[TagState]()
    for row in states.values():
        totals.update(row)
    ranked = [
        cause
        for verdict in report.unhealthy
        if verdict.state.is_problem
        for cause in _causes_of(verdict, has_losses=has_losses)
    ]
    ranked += _tag_causes(states, report.links, devices, is_consequence)
    if ranked:  # an outage that is still too short to be a fault must not be hidden by other faults
        ranked += [
            (_Rank.DEGRADED, _component_cause(verdict))
            for verdict in report.unhealthy
            if _is_cut_off(verdict)
        ]
    faults = tuple([cause for _, cause in sorted(ranked, key=lambda item: item[0])])
    causes = faults or tuple([_component_cause(verdict) for verdict in report.unhealthy])
    return Attention(
        verdict="fault" if faults else "starting" if causes else "ok",
        causes=causes,
        total_tags=sum(len(layout) for layout in layouts if not layout.is_inner),
        faulty_tags=totals[TagState.FAULT],
        neutral_tags={state.value: totals[state] for state in TagState if state.is_neutral and totals[state]},
    )


def _is_cut_off(verdict: Verdict) -> bool:
    is_starting = verdict.state is ComponentState.STARTING
    return verdict.facts.kind is ComponentKind.UPLINK and is_starting and verdict.progress_ns is not None


def _causes_of(verdict: Verdict, *, has_losses: bool) -> Iterator[_Ranked]:
    facts = verdict.facts
    if facts.id == _LOSSES and has_losses:
        yield _Rank.DATA_AT_RISK, _component_cause(verdict, "data was lost")
    elif facts.id == _LOSSES:
        yield _Rank.DEGRADED, _component_cause(verdict, "the list of data losses cannot be saved")
    elif facts.id == _JOURNAL:
        yield _Rank.DATA_AT_RISK, _component_cause(verdict, f"the journal is {verdict.state.value}")
    elif verdict.state is ComponentState.DOWN:
        yield _Rank.DOWN, _device_cause(facts.only_device) if facts.only_device else _component_cause(verdict)
    else:
        lost = [name for name, outage in facts.outages.items() if outage is not None]
        yield from ((_Rank.DOWN, _device_cause(name)) for name in lost)
        if not lost or verdict.problems != (facts.device_warning,):
            yield _Rank.DEGRADED, _component_cause(verdict)


def _component_cause(verdict: Verdict, text: str = "") -> AttentionCause:
    facts = verdict.facts
    kind = facts.kind.value
    state = describe_state(kind, verdict.state.value, has_worked=verdict.progress_ns is not None)
    return AttentionCause(kind=kind, name=facts.name, text=text or f"{kind} {facts.name} is {state}")


def _device_cause(name: str) -> AttentionCause:
    return AttentionCause(kind="device", name=name, text=f"{name} does not respond")


def _tag_causes(
    states: TagStates,
    links: Mapping[str, Verdict],
    devices: Mapping[str, DeviceSpec],
    is_consequence: Callable[[str], bool],
) -> Iterator[_Ranked]:
    faulty: dict[str, list[str]] = {}
    for layout, row in states.items():
        link = links.get(devices[layout.device].link) if layout.device in devices else None
        if TagState.FAULT in row and not (link is not None and link.has_lost(layout.device)):
            for tag, column in layout.index.items():
                if row[column] is TagState.FAULT and not is_consequence(f"{layout.device}/{tag}"):
                    faulty.setdefault(layout.device, []).append(tag)
    for device, tags in faulty.items():
        if len(tags) == 1:
            name = f"{device}/{tags[0]}"
            yield _Rank.TAGS, AttentionCause(kind="tag", name=name, text=f"{name} has no good value")
        else:
            text = f"{count(len(tags))} tags of {device} have no good value"
            yield _Rank.TAGS, AttentionCause(kind="device", name=device, text=text)
