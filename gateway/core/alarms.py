"""Alarms: what their parts are called, and the interfaces to the one alarm engine of the gateway.

The words are those of ISA-18.2 / IEC 62682: an alarm is active while its condition holds, and stays in the
list until it has cleared and somebody has acknowledged it. Times are nanoseconds since 1970-01-01 UTC.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Sequence
from typing import Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.point import INNER
from gateway.core.quality import GOOD, Quality

AlarmValue: TypeAlias = bool | int | float | str | None

SILENT: Final = "silent"
"""Condition of a device or tag that has had no value for some time."""
GONE: Final = "the configuration has it no longer"  # the comment of an alarm that was removed
FLOOD: Final = "flood"
"""Condition of the gateway while more alarms come than anybody can look at."""
SILENCED: Final = frozenset({"shelved", "out-of-service"})
"""States of alarms that people have silenced."""


EVENTS: Final = f"{INNER}alarms"
"""The device in whose name changes of alarms stand in the journal."""


class ConnectedSites(msgspec.Struct, frozen=True, kw_only=True):
    """The base of a section that connects the site to others, each of which can have alarms."""

    other_sites: tuple[str, ...] = ()


def uplink_source(name: str) -> str:
    """In whose name alarms about an uplink are: no device's name has a space."""
    return f"uplink {name}"


def link_source(name: str) -> str:
    """As `uplink_source`, of a link."""
    return f"link {name}"


def site_source(name: str) -> str:
    """As `uplink_source`, of another site."""
    return f"site {name}"


class AlarmPriority(enum.IntEnum):
    """How soon somebody has to act. Lists are sorted by it."""

    LOW = 1
    MEDIUM = 2
    HIGH = 3
    URGENT = 4


class AlarmAction(enum.Enum):
    """What people do to an alarm, as commands and requests call it."""

    ACKNOWLEDGE = "acknowledge"
    CONFIRM = "confirm"
    COMMENT = "comment"
    SHELVE = "shelve"
    UNSHELVE = "unshelve"
    OUT_OF_SERVICE = "out-of-service"
    IN_SERVICE = "in-service"


class AlarmState(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """One alarm as it is after its last change. A new object is made for each change."""

    source: str  # `device/tag`, or `device` for what a device reports of itself
    condition: str  # high_high, high, low, low_low, rate, state, silent; or a fault's code: "spn 100 fmi 1"
    priority: AlarmPriority = AlarmPriority.MEDIUM
    text: str = ""  # for people
    is_active: bool = False  # the condition holds; of a latched alarm too: only `is_latched` keeps that one
    is_latched: bool = False  # it has cleared, and stays in the list until it is acknowledged
    is_acknowledged: bool = True  # False from each onset until somebody acknowledges it
    is_confirmed: bool = True  # False from each onset until somebody says that the cause was dealt with
    is_first_out: bool = False  # the first of its group that became active
    group: str = ""  # alarms of one group that come together have one first-out
    is_suppressed: bool = False  # it came in a flood of alarms, and is not urgent
    is_out_of_service: bool = False  # silenced until somebody returns it to service
    shelved_until_ns: int | None = None  # silenced until then; None: not shelved
    is_shelved_once: bool = False  # shelving ends sooner if it clears
    comment: str = ""  # the last comment
    changed_by: str = ""  # who acknowledged, shelved … last; "" if the process made the change
    value: AlarmValue = None  # at the change
    onset_value: AlarmValue = None  # once it has cleared: the value that raised it
    unit: str = ""
    limit: float | None = None  # the limit that was passed, in the unit of the value
    quality: Quality = GOOD  # of the value now. With a bad one, whether the condition holds is not known
    source_time_ns: int | None = None  # the device's time of the value at the change; None if it gave none
    onset_ns: int | None = None  # when it became active last; None: never
    changed_ns: int = 0
    onset_sequence: int = 0  # `sequence` when it became active last
    sequence: int = 0  # counts the changes of all alarms, also over restarts: a higher one is newer

    @property
    def name(self) -> str:
        """`device/tag:condition`, unique in the gateway. Names of devices and tags have no colon."""
        return f"{self.source}:{self.condition}"

    @property
    def device(self) -> str:
        """The device that it is about."""
        return self.source.partition("/")[0]

    @property
    def is_retained(self) -> bool:
        """Whether it is in the list of alarms: active, or latched, or not acknowledged."""
        return self.is_active or self.is_latched or not self.is_acknowledged

    @property
    def is_silenced_by_people(self) -> bool:
        """Whether somebody shelved it or took it out of service."""
        return self.is_out_of_service or self.shelved_until_ns is not None

    @property
    def is_silenced(self) -> bool:
        """Whether nobody is to be disturbed by it: it is silenced by people, or suppressed."""
        return self.is_silenced_by_people or self.is_suppressed


@runtime_checkable
class Alarms(Protocol):
    """The alarms of the gateway, for the console, uplinks and servers. Called in the event loop.

    What people do is judged, written to the audit file and on disk before the call returns. It returns why it
    was refused, in words for people, or "" if it was done. `by` names who asked: "SERVER:anna".
    """

    def current(self) -> Sequence[AlarmState]:
        """All that are retained, shelved or out of service: highest priority first, then newest."""
        ...

    def find(self, name: str) -> AlarmState | None:
        """One alarm, also if it is normal; None if there is none of this name."""
        ...

    def configured(self) -> Collection[AlarmState]:
        """Every alarm that the configuration has, also those that are normal. Only a reload changes which."""
        ...

    def subscribe(self, told: Callable[[AlarmState], None]) -> Callable[[], None]:
        """Call `told` with the new state at each change, in order. Call what it returns to end this.

        `told` returns at once and does not raise. It gets silenced alarms too: see `is_silenced`.
        """
        ...

    async def acknowledge(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Somebody has seen it. `sequence` of the state that was seen: refused if it became active since."""
        ...

    async def confirm(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Somebody has done what was to be done. Only for an acknowledged alarm."""
        ...

    async def comment(self, name: str, text: str, *, by: str) -> str:
        """Add a comment; nothing else changes."""
        ...

    async def shelve(
        self, name: str, *, for_ns: int | None, by: str, comment: str = "", once: bool = False
    ) -> str:
        """Silence it for a bounded time; None for the longest time allowed. Longer is refused.

        `once`: it ends sooner if the alarm clears.
        """
        ...

    async def unshelve(self, name: str, *, by: str, comment: str = "") -> str:
        """End shelving before its time."""
        ...

    async def take_out_of_service(self, name: str, *, by: str, comment: str = "") -> str:
        """Silence it until it is returned to service. Its tag is read and sent as before."""
        ...

    async def return_to_service(self, name: str, *, by: str, comment: str = "") -> str:
        """End `take_out_of_service`."""
        ...


class Fault(msgspec.Struct, frozen=True, kw_only=True):
    """One fault that a device reports of itself."""

    code: str  # the device's or the standard's own, the same each time: "spn 100 fmi 1", "emcy 8130"
    text: str = ""  # for people; also said of a code that is known
    priority: AlarmPriority = AlarmPriority.MEDIUM
    value: AlarmValue = None  # what the device says beside the code, such as an occurrence count
    source_time_ns: int | None = None  # the device's time; None if it gave none


@runtime_checkable
class ReportedAlarms(Protocol):
    """Takes faults that devices report by themselves. Called in the event loop; never blocks."""

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        """The whole set that a device reports now. What is in it is active; what left it has cleared.

        Report the same set as often as it comes: only changes count. `part` separates sets of one device that
        come by themselves, such as those of several controllers; each part replaces only its own.
        """
        ...

    def lost(self, device: str) -> None:
        """The device does not answer. Its faults stay as they are, with the quality `bad/comm-lost`."""
        ...


@runtime_checkable
class ActiveFaults(Protocol):
    """An alarm engine that keeps reported faults across a restart."""

    def active_faults(self, device: str, *, part: str = "") -> Collection[Fault]:
        """Return the set that was reported last, in this run or the previous one."""
        ...


@runtime_checkable
class FaultSources(Protocol):
    """An alarm engine that knows which sources may report faults."""

    def fault_sources(self) -> Collection[str]:
        """Return the devices that report faults, and the sources of system alarms."""
        ...


class SiteProblems(Protocol):
    """A service that replicates between sites. Each problem becomes a system alarm."""

    def site_problems(self) -> tuple[str, Sequence[str]]:
        """Return the name of this site, and the current problems between it and the others."""
        ...


@runtime_checkable
class FaultReportingLink(Protocol):
    """A `CompiledLink` or `CompiledServer` that reports faults. Its driver is a `FaultReportingDriver`."""

    @property
    def fault_devices(self) -> Collection[str]:
        """Devices that do, or the `link_source` of the link itself; without any, no engine is needed."""
        ...


@runtime_checkable
class FaultReportingDriver(Protocol):
    """A driver or server that hands over faults: its own, or those that devices report by themselves."""

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Sets where faults go. Called once, before `run`, if `fault_devices` is not empty."""
        ...


@runtime_checkable
class AlarmServer(Protocol):
    """A `PointServer` whose clients see alarms."""

    def serve_alarms(self, alarms: Alarms) -> None:
        """Sets where alarms come from. Called before `run` if the configuration has alarms.

        Otherwise it is called by the reload that brings the first ones. Without this call there are none.
        """
        ...
