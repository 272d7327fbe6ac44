"""Alarms about the gateway itself, by the engine that has those of the plant."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import msgspec

from gateway.api.source import JournalStatus, LinkStatus, UplinkStatus
from gateway.config.site import Site
from gateway.core.alarms import AlarmPriority, Fault, ReportedAlarms, link_source, site_source, uplink_source
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.service import Part
from gateway.plan.alarms import has_own_alarms

LOOK_EVERY_NS: Final = 5_000_000_000
HOLDS_NS: Final = 30 * NS_PER_S  # so long something must be wrong, or be well again: what flaps is one alarm
UPLINK_NS: Final = 300 * NS_PER_S  # a broker that is restarted is no alarm
CLOCK_NS: Final = 900 * NS_PER_S  # after a start it takes a while
OLD_BACKLOG_S: Final = 3600.0
CODE_CHARACTERS_MAX: Final = 80
_NUMBER: Final = re.compile(r"\d[\d.,:]*")
UPLINK_PART: Final = "line"  # budgets of uplinks have alarms of their own


class Trouble(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is wrong now."""

    source: str
    code: str
    text: str
    priority: AlarmPriority
    after_ns: int = HOLDS_NS  # it is an alarm once it has been so for so long


class _Seen(msgspec.Struct):
    since_ns: int  # when it began
    last_ns: int  # when it was there last
    trouble: Trouble


class OwnAlarms(Part):
    """Looks each few seconds at what the parts say of themselves."""

    def __init__(
        self,
        *,
        site: Callable[[], Site],
        links: Callable[[], Iterable[LinkStatus]],
        service: Callable[[str], object],
        journal: Callable[[], JournalStatus],
        warnings: Callable[[], Iterable[str]],
        alarms: Callable[[], ReportedAlarms | None],
        clock: Clock,
    ) -> None:
        """`service(name)`: its status. `warnings()`: of all parts."""
        self._site: Final = site
        self._links: Final = links
        self._service: Final = service
        self._journal: Final = journal
        self._warnings: Final = warnings
        self._alarms: Final = alarms
        self._clock: Final = clock
        self._seen: dict[tuple[str, str], _Seen] = {}
        self._look_ns = 0
        self._unsaid: dict[str, int] = {}  # sources with alarms of before the start, and until when
        self._has_looked = False

    def each_second(self) -> None:
        """Tell the engine what holds."""
        now_ns, alarms = self._clock.monotonic_ns(), self._alarms()
        if now_ns < self._look_ns or alarms is None or not has_own_alarms(self._site()):
            return
        self._look_ns = now_ns + LOOK_EVERY_NS
        sources = dict.fromkeys([*self._said_by_now(now_ns), *(source for source, _ in self._seen)])
        for trouble in self._troubles():
            key = trouble.source, trouble.code
            known = self._seen.get(key)
            since_ns = now_ns if known is None else known.since_ns
            self._seen[key] = _Seen(since_ns, now_ns, trouble)
            sources[trouble.source] = None
        for key, seen in list(self._seen.items()):
            is_alarm = seen.last_ns - seen.since_ns >= seen.trouble.after_ns
            if seen.last_ns < now_ns and (not is_alarm or now_ns - seen.last_ns >= HOLDS_NS):
                del self._seen[key]
        for source in sources:
            faults = list(self._faults(source))
            if not faults and source in self._unsaid:
                continue
            self._unsaid.pop(source, None)
            part = UPLINK_PART if source.startswith(uplink_source("")) else ""
            alarms.report(source, faults, part=part)

    def _said_by_now(self, now_ns: int) -> Iterator[str]:
        """An alarm of before the start is over, unless what it tells of has lasted long enough again."""
        if not self._has_looked:
            self._has_looked, site = True, self._site()
            self._unsaid = {site.name: now_ns + CLOCK_NS}
            self._unsaid |= {link_source(name): now_ns + HOLDS_NS for name in site.links}
            self._unsaid |= {uplink_source(name): now_ns + UPLINK_NS for name in site.uplinks}
            if site.sites is not None:
                names = (site.site, *site.sites.section.others)
                self._unsaid |= {site_source(name): now_ns + UPLINK_NS for name in names}
        for source, until_ns in list(self._unsaid.items()):
            if now_ns > until_ns:
                del self._unsaid[source]
                yield source

    def _faults(self, source: str) -> Iterator[Fault]:
        for seen in self._seen.values():
            trouble = seen.trouble
            if trouble.source == source and seen.last_ns - seen.since_ns >= trouble.after_ns:
                yield Fault(code=trouble.code, text=trouble.text, priority=trouble.priority)

    def _troubles(self) -> Iterator[Trouble]:
        servers: Any = self._service("servers") or ()
        uplinks: Any = self._service("uplinks") or ()
        for link in (*self._links(), *servers):
            if link.state in {"down", "connecting"}:
                text = f"link {link.name} is down{f': {link.reason}' if link.reason else ''}"
                yield Trouble(
                    source=link_source(link.name), code="down", text=text, priority=AlarmPriority.HIGH
                )
        for uplink in uplinks:
            yield from _of_uplink(uplink)
        yield from self._of_sites()
        yield from self._of_gateway()

    def _of_sites(self) -> Iterator[Trouble]:
        """Only the gateway that speaks for this site knows of any."""
        sites = getattr(self._service("storage"), "sites", None)
        if sites is None:
            return
        for other in sites.others:
            if not other.is_reached:
                text = f"the site {other.name} is not reached: {other.trouble}"
                yield Trouble(
                    source=site_source(other.name),
                    code="not reached",
                    text=text,
                    priority=AlarmPriority.MEDIUM,
                    after_ns=UPLINK_NS,
                )
        for trouble in sites.troubles:
            yield Trouble(
                source=site_source(sites.own),
                code=_NUMBER.sub("#", trouble)[:CODE_CHARACTERS_MAX],  # the same while only figures change
                text=trouble,
                priority=AlarmPriority.HIGH,
            )

    def _of_gateway(self) -> Iterator[Trouble]:
        name, journal = self._site().name, self._journal()
        if journal.state not in {"ok", "off"}:
            text = f"the journal is {journal.state.replace('_', ' ')}: {journal.reason}".rstrip(": ")
            yield Trouble(source=name, code="disk", text=text, priority=AlarmPriority.URGENT, after_ns=0)
        if not self._clock.is_synchronised() and self._site().journal.unsynchronised != "trust":
            text = "the clock is not synchronised: times of values may be wrong"
            yield Trouble(
                source=name, code="clock", text=text, priority=AlarmPriority.MEDIUM, after_ns=CLOCK_NS
            )
        ending = [warning for warning in self._warnings() if "certificate" in warning]
        if ending:
            yield Trouble(
                source=name,
                code="certificate",
                text="; ".join(ending),
                priority=AlarmPriority.MEDIUM,
                after_ns=0,
            )


def _of_uplink(uplink: UplinkStatus) -> Iterator[Trouble]:
    source = uplink_source(uplink.name)
    if uplink.state in {"down", "connecting"}:
        text = f"uplink {uplink.name} is down{f': {uplink.reason}' if uplink.reason else ''}"
        yield Trouble(
            source=source, code="down", text=text, priority=AlarmPriority.MEDIUM, after_ns=UPLINK_NS
        )
    if (uplink.backlog_age_s or 0) > OLD_BACKLOG_S:
        text = f"values have waited for uplink {uplink.name} for over an hour"
        yield Trouble(source=source, code="backlog", text=text, priority=AlarmPriority.MEDIUM)
