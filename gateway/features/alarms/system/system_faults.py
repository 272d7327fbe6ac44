"""Derives the faults for system alarms from a health report."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from gateway.config.site import Site
from gateway.core.acceptance import UNFINISHED_COMMANDS
from gateway.core.alarms import LINK_DOWN, AlarmPriority, link_source, site_source, uplink_source
from gateway.core.clock import NS_PER_S
from gateway.core.contracts.pulses import HELD_PULSES
from gateway.core.formatting import first_few
from gateway.core.health.components import JOURNAL_NAME, ComponentKind, ComponentState
from gateway.features.alarms.evaluation.system_delays import HOLD_NS
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.verdicts import Verdict
from gateway.pipeline.views.source import UplinkStatus

UPLINK_NS: Final = 300 * NS_PER_S  # long enough that a broker restart raises no alarm
OLD_BACKLOG_S: Final = 3600.0
CODE_CHARACTERS_MAX: Final = 80
HALTED: Final = "halted"  # the code of a link whose controller runs no program
_HALTED_NAMED_MAX: Final = 3
UPLINK_PART: Final = "line"  # distinguishes connection alarms from an uplink's budget alarms

_NUMBER: Final = re.compile(r"\d[\d.,:]*")
_NOT_CONNECTED: Final = frozenset({ComponentState.DOWN, ComponentState.STARTING})


class SystemFault(msgspec.Struct, frozen=True, kw_only=True):
    """A current fault of the gateway itself. Its alarm is named `source:part code`."""

    source: str
    part: str = ""
    code: str
    text: str
    priority: AlarmPriority = AlarmPriority.MEDIUM
    after_ns: int = HOLD_NS  # it becomes an alarm when it has lasted this long
    component: str = ""  # ID of the failing component, if there is one
    is_outage: bool = (
        False  # holds only while the component is down or halted, not while it fails in another way
    )
    causes: frozenset[str] = frozenset()  # see `Component.causes`
    again_after_ns: int = HOLD_NS  # a new cause raises the alarm again when it has lasted this long


def component_faults(report: HealthReport, site: Site) -> Iterator[SystemFault]:
    """Yield a fault for each failing component, and one for all certificates that expire soon."""
    if expiring := report.expiring_certificates:
        yield SystemFault(source=site.name, code="certificate", text="; ".join(expiring), after_ns=0)
    for verdict in report.unhealthy:
        if verdict.facts.id in report.only_expiring and not verdict.problems:
            continue
        if (fault := _fault_of(verdict, site)) is not None:
            yield msgspec.structs.replace(fault, component=verdict.facts.id, causes=_causes_of(verdict))
        if verdict.facts.halted and verdict.facts.name in site.links:
            yield _halted_fault(verdict)


def unhealthy_components(report: HealthReport) -> set[str]:
    """Return the ids of the components that are degraded, down or starting."""
    return {verdict.facts.id for verdict in report.unhealthy}


def component_code(name: str) -> str:
    """Convert a component's name to a valid alarm code."""
    return name.replace("/", " ")[:CODE_CHARACTERS_MAX]


def _causes_of(verdict: Verdict) -> frozenset[str]:
    """Return the causes that a component names. For a link, add the problems that the model has derived."""
    facts = verdict.facts
    derived = len(verdict.problems) - len(facts.warnings) if facts.kind is ComponentKind.LINK else 0
    is_link_down = facts.kind is ComponentKind.LINK and verdict.state in _NOT_CONNECTED
    return (
        frozenset() if is_link_down else facts.causes.union(f"problem {number}" for number in range(derived))
    )


def _halted_fault(verdict: Verdict) -> SystemFault:
    facts = verdict.facts
    reasons = [f"{device}: {reason}" if device else reason for device, reason in facts.halted.items()]
    return SystemFault(
        source=link_source(facts.name),
        code=HALTED,
        text=f"a controller on link {facts.name} is halted: {first_few(reasons, _HALTED_NAMED_MAX)}",
        priority=AlarmPriority.HIGH,
        component=facts.id,
        is_outage=True,
        causes=frozenset(facts.halted),
    )


def _fault_of(verdict: Verdict, site: Site) -> SystemFault | None:
    kind, name = verdict.facts.kind, verdict.facts.name
    is_down = verdict.state in _NOT_CONNECTED
    because = f": {verdict.reason}" if verdict.reason else ""
    is_link = kind in {ComponentKind.LINK, ComponentKind.SERVER} and name in site.links
    if is_link and is_down:
        text = f"link {name} is down{because}"
        return SystemFault(
            source=link_source(name), code=LINK_DOWN, text=text, priority=AlarmPriority.HIGH, is_outage=True
        )
    is_uplink = kind is ComponentKind.UPLINK and name in site.uplinks
    if is_uplink and is_down:
        text = f"uplink {name} is down{because}"
        return SystemFault(
            source=uplink_source(name),
            part=UPLINK_PART,
            code="down",
            text=text,
            after_ns=UPLINK_NS,
            is_outage=True,
        )
    if kind is ComponentKind.SITE and is_down:
        text = f"site {name} is unreachable{because}"
        return SystemFault(
            source=site_source(name), code="not reached", text=text, after_ns=UPLINK_NS, is_outage=True
        )
    if not verdict.state.is_problem or _has_other_alarm(verdict, site=site.site):
        return None
    text = verdict.sentence
    if kind is ComponentKind.JOURNAL and name == JOURNAL_NAME:
        text = f"the journal is {verdict.state.value}{because}"
        return SystemFault(
            source=site.name, code="disk", text=text, priority=AlarmPriority.URGENT, after_ns=0
        )
    if is_link:
        return SystemFault(source=link_source(name), code="degraded", text=text)
    if is_uplink:
        return SystemFault(source=uplink_source(name), part=UPLINK_PART, code="degraded", text=text)
    priority = AlarmPriority.HIGH if is_down else AlarmPriority.MEDIUM
    code = component_code(name)
    # An output may be on, or a switch may have stopped halfway.
    after_ns = 0 if kind is ComponentKind.SERVICE and name in {HELD_PULSES, UNFINISHED_COMMANDS} else HOLD_NS
    return SystemFault(
        source=site.name,
        part=kind.value,
        code=code,
        text=text,
        priority=priority,
        after_ns=after_ns,
        again_after_ns=after_ns,
    )


def _has_other_alarm(verdict: Verdict, *, site: str) -> bool:
    """Return whether the finding has a more specific alarm, or needs none."""
    facts = verdict.facts
    if facts.kind is ComponentKind.SITE:
        return facts.name == site  # see `site_faults`
    if facts.kind is ComponentKind.SERVICE:
        # `surroundings` covers the clock and certificates. The others raise their own alarms.
        return facts.name in {"surroundings", "configuration", "losses"}
    return facts.kind is ComponentKind.RECIPIENT  # covered by the alarm `notify NAME:failing`


def backlog_faults(uplinks: Iterable[UplinkStatus]) -> Iterator[SystemFault]:
    """Yield a fault for each uplink with an old backlog, even if it makes progress."""
    for uplink in uplinks:
        if (uplink.backlog_age_s or 0) > OLD_BACKLOG_S:
            text = f"the backlog of uplink {uplink.name} is more than an hour old"
            yield SystemFault(source=uplink_source(uplink.name), part=UPLINK_PART, code="backlog", text=text)


def site_faults(site: str, problems: Iterable[str]) -> Iterator[SystemFault]:
    """Yield a fault for each problem between this site and the others."""
    for problem in problems:
        # the code stays the same while only the numbers change
        code = _NUMBER.sub("#", problem)[:CODE_CHARACTERS_MAX]
        yield SystemFault(source=site_source(site), code=code, text=problem, priority=AlarmPriority.HIGH)
