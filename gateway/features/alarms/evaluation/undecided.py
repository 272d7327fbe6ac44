"""Tracks the alarms that this gateway cannot judge yet, after a start or a change of duty."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from gateway.config.site import Site
from gateway.core.alarms import link_source, uplink_source
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.health.components import ComponentKind, ComponentState
from gateway.features.alarms.evaluation.known_conditions import KnownConditions
from gateway.features.alarms.evaluation.no_data import NoDataWatch
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.evaluation.system_delays import CLOCK_ALARM_DELAY_NS, EVIDENCE_WAIT_NS, HOLD_NS
from gateway.pipeline.status.model import HealthReport

# By then, a system alarm whose cause was present at the start has been raised.
LONGEST_DELAY_NS: Final = max(CLOCK_ALARM_DELAY_NS, EVIDENCE_WAIT_NS) + HOLD_NS
_CHECK_EVERY_NS: Final = 5 * NS_PER_S
_CONNECTED: Final = frozenset({ComponentState.OK, ComponentState.DEGRADED})


class Undecided:
    """The configured alarms whose condition is unknown, and the sources whose faults are.

    The codes of faults are not known in advance, so a source stands for all of them.
    """

    def __init__(
        self,
        register: AlarmRegister,
        sources: Iterable[str],
        *,
        site: Callable[[], Site],
        report: Callable[[], HealthReport],
        clock: Clock,
    ) -> None:
        self._register: Final = register
        self._site: Final = site
        self._report: Final = report
        self._clock: Final = clock
        self._conditions: Final = KnownConditions()
        self._started_ns: Final = clock.monotonic_ns()
        self._check_ns = self._started_ns
        self.alarms = [alarm.spec.name for alarm in register.all() if alarm.spec.check is not None]
        # when each was last not known to work
        self.sources = dict.fromkeys(sorted(sources), self._started_ns)

    def __len__(self) -> int:
        return len(self.alarms) + len(self.sources)

    def update(self, watches: Iterable[NoDataWatch], now_ns: int) -> None:
        """Remove the alarms and sources that can now be judged. Call it every second."""
        if self.alarms:
            self._conditions.update(watches, now_ns)
            self.alarms = [
                name
                for name in self.alarms
                if (alarm := self._register.find(name)) is not None and not self._conditions.is_known(alarm)
            ]
        if self.sources and now_ns >= self._check_ns:
            self._check_ns = now_ns + _CHECK_EVERY_NS
            is_working = self._working_test(now_ns)
            self.sources = {
                source: doubted_ns if works else now_ns
                for source, doubted_ns in self.sources.items()
                if not (works := is_working(source)) or now_ns - doubted_ns < HOLD_NS
            }

    def _working_test(self, now_ns: int) -> Callable[[str], bool]:
        """Return a function that tells whether a source works, or has had the time to raise its alarms."""
        site, report = self._site(), self._report()
        links, is_overdue = report.links, now_ns - self._started_ns >= LONGEST_DELAY_NS
        states = {link_source(name): verdict.state for name, verdict in links.items()}
        for verdict in report.verdicts:
            if verdict.facts.kind is ComponentKind.UPLINK:
                states[uplink_source(verdict.facts.name)] = verdict.state
        has_time = self._clock.is_synchronised() or site.journal.unsynchronised == "trust"
        is_healthy = has_time and not report.unhealthy

        def is_working(source: str) -> bool:
            device = site.devices.get(source)
            if device is not None and (link := links.get(device.link or "")) is not None:
                return device.is_enabled and link.state in _CONNECTED and source not in link.facts.outages
            return is_overdue or (states[source] is ComponentState.OK if source in states else is_healthy)

        return is_working
