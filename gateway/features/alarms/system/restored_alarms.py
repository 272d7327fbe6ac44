"""Keeps the system alarms of the previous run until this run raises them again or verifies that they have
cleared.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import TypeAlias

import msgspec

from gateway.config.site import Site
from gateway.core.alarms import ActiveFaults, ConnectedSites, Fault, link_source, site_source, uplink_source
from gateway.core.health.components import JOURNAL_NAME, STALL_NS, ComponentKind, ComponentState
from gateway.features.alarms.evaluation.system_delays import HOLD_NS
from gateway.features.alarms.system.system_faults import (
    UPLINK_NS,
    UPLINK_PART,
    SystemFault,
    component_code,
)
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.verdicts import LATE_NS, TREND_NS, Verdict

Group: TypeAlias = tuple[str, str]
"""A (source, part) pair. The engine replaces the faults of one group at a time."""
Key: TypeAlias = tuple[Group, str]
"""The group and the code of an alarm."""


class _Subject(msgspec.Struct, frozen=True):
    """Selects the components that an alarm is about. The clock and certificates have none."""

    kinds: tuple[ComponentKind, ...] = ()
    code: str | None = None  # the `component_code` of its name; None selects all of these kinds

    def select(self, by_code: Mapping[str | None, Sequence[Verdict]]) -> list[Verdict]:
        """Return the subject's verdicts. `by_code` has all verdicts under None."""
        return [verdict for verdict in by_code.get(self.code, ()) if verdict.facts.kind in self.kinds]

    @property
    def appears_within_ns(self) -> int:
        """How long after startup the component can be missing from the health model before it counts as
        removed.
        """
        if not self.kinds:
            return 0
        return UPLINK_NS if ComponentKind.SITE in self.kinds else 2 * STALL_NS


class _Restored(msgspec.Struct):
    fault: Fault
    subject: _Subject
    restored_ns: int
    doubted_ns: int  # when its subject was last failing or not yet evaluated


class RestoredAlarms:
    """Keeps each alarm until its subject has been verified ok for `HOLD_NS`, or has an alarm of this run."""

    def __init__(self) -> None:
        self._alarms: dict[Key, _Restored] = {}

    def adopt(self, engine: ActiveFaults, site: Site, now_ns: int, *, raised: Container[Key]) -> None:
        """Adopt the engine's active system alarms, except those that this run has `raised`."""
        for group, subject in _groups(site):
            for fault in engine.active_faults(group[0], part=group[1]):
                key = group, fault.code
                if key not in raised and key not in self._alarms:
                    self._alarms[key] = _Restored(fault, subject or _subject_of(key), now_ns, now_ns)

    def faults(self) -> Iterator[tuple[Group, Fault]]:
        """Yield the alarms that are still active."""
        return ((group, restored.fault) for (group, _), restored in self._alarms.items())

    def update(
        self, report: HealthReport, now_ns: int, *, faults: dict[Key, SystemFault], raised: Container[Key]
    ) -> None:
        """Drop the alarms that have cleared or been replaced.

        `faults` are the current faults, and `raised` has the keys of those that are already alarms.
        """
        if not self._alarms:
            return
        by_code: dict[str | None, list[Verdict]] = {None: list(report.verdicts)}
        for verdict in report.verdicts:
            by_code.setdefault(component_code(verdict.facts.name), []).append(verdict)
        failing = {fault.component for fault in faults.values()}
        reported = {fault.component for key, fault in faults.items() if key in raised}
        for key, restored in list(self._alarms.items()):
            verdicts = restored.subject.select(by_code)
            ids = {verdict.facts.id for verdict in verdicts}
            is_missing = not ids and now_ns < restored.restored_ns + restored.subject.appears_within_ns
            is_starting = any(verdict.state is ComponentState.STARTING for verdict in verdicts)
            if key in raised or (key not in faults and ids & reported):
                del self._alarms[key]
            elif key in faults or ids & failing or is_starting or is_missing:
                restored.doubted_ns = now_ns
            elif _verified_until(verdicts, now_ns) - restored.doubted_ns >= HOLD_NS:
                del self._alarms[key]


def _verified_until(verdicts: Sequence[Verdict], now_ns: int) -> int:
    """Return the time up to which the components are verified healthy.

    The model needs time to notice a stall.
    """
    until_ns = now_ns
    for verdict in verdicts:
        facts = verdict.facts
        if facts.pending and verdict.state is ComponentState.OK:
            trend_ns = TREND_NS if facts.pending_age_ns >= LATE_NS else 0  # it may be falling behind
            until_ns = min(until_ns, (verdict.progress_ns or 0) - trend_ns)
    return until_ns


def _groups(site: Site) -> Iterator[tuple[Group, _Subject | None]]:
    """Yield the groups of system alarms, each with its subject unless that depends on the code."""
    yield (site.name, ""), None
    yield from (((site.name, kind.value), None) for kind in ComponentKind)
    for name in site.links:
        kinds = ComponentKind.LINK, ComponentKind.SERVER
        yield (link_source(name), ""), _Subject(kinds, component_code(name))
    for name in site.uplinks:
        yield (uplink_source(name), UPLINK_PART), _Subject((ComponentKind.UPLINK,), component_code(name))
    if (sites := site.section(ConnectedSites)) is not None:
        # conflicts involve the other sites
        yield (site_source(site.site), ""), _Subject((ComponentKind.SITE,))
        for name in sites.other_sites:
            yield (site_source(name), ""), _Subject((ComponentKind.SITE,), component_code(name))


def _subject_of(key: Key) -> _Subject:
    """Return the subject of an alarm whose source is the gateway itself."""
    (_, part), code = key
    if part:
        return _Subject((ComponentKind(part),), code)
    return _Subject((ComponentKind.JOURNAL,), JOURNAL_NAME) if code == "disk" else _Subject()
