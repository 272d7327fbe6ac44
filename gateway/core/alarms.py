"""Alarm types and the interfaces of the gateway's alarm engine.

The terms follow ISA-18.2 / IEC 62682: an alarm is active while its condition holds, and stays in the list
until it has cleared and been acknowledged. Times are nanoseconds since 1970-01-01 UTC.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Sequence
from typing import Final, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.point import INTERNAL_PREFIX
from gateway.core.quality import GOOD, Quality

AlarmValue: TypeAlias = bool | int | float | str | None

SILENT: Final = "silent"
"""Condition of a device or tag that has had no value for some time."""
REMOVED_COMMENT: Final = "the configuration has it no longer"  # the comment of an alarm that was removed
CONNECTION_PART: Final = "connection"  # the part in `DEVICE:connection lost`
LINK_DOWN: Final = "down"  # the code in `link NAME:down`
FLOOD: Final = "flood"
"""Alarm condition of the gateway while alarms arrive faster than operators can handle them."""
SILENCED: Final = frozenset({"shelved", "out-of-service"})
"""States of alarms that an operator has silenced."""


EVENTS: Final = f"{INTERNAL_PREFIX}alarms"
"""The internal device name under which alarm changes are stored in the journal."""


class ConnectedSites(msgspec.Struct, frozen=True, kw_only=True):
    """Base class of configuration sections that connect to other sites, each of which
    can be an alarm source.
    """

    other_sites: tuple[str, ...] = ()


def uplink_source(name: str) -> str:
    """Return the alarm source name of an uplink.

    It contains a space, so it cannot clash with a device name.
    """
    return f"uplink {name}"


def link_source(name: str) -> str:
    """Return the alarm source name of a link."""
    return f"link {name}"


def site_source(name: str) -> str:
    """Return the alarm source name of another site."""
    return f"site {name}"


class AlarmPriority(enum.IntEnum):
    """The urgency of an alarm. Alarm lists are sorted by it."""

    LOW = 1
    MEDIUM = 2
    HIGH = 3
    URGENT = 4


class AlarmAction(enum.Enum):
    """Operator actions on an alarm, as named in commands and requests."""

    ACKNOWLEDGE = "acknowledge"
    CONFIRM = "confirm"
    COMMENT = "comment"
    SHELVE = "shelve"
    UNSHELVE = "unshelve"
    OUT_OF_SERVICE = "out-of-service"
    IN_SERVICE = "in-service"


class AlarmState(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True, gc=False):
    """The immutable state of one alarm after its last change."""

    source: str  # `device/tag`, or `device` for a fault that the device reports
    condition: str  # high_high, high, low, low_low, rate, state, silent; or a fault's code: "spn 100 fmi 1"
    priority: AlarmPriority = AlarmPriority.MEDIUM
    text: str = ""  # human-readable description
    # the condition currently holds; False once a latched alarm has cleared (see `is_latched`)
    is_active: bool = False
    is_latched: bool = False  # it has cleared, and stays in the list until it is acknowledged
    is_acknowledged: bool = True  # False from each activation until an operator acknowledges the alarm
    # False from each activation until an operator confirms that the cause was fixed
    is_confirmed: bool = True
    is_first_out: bool = False  # the first of its group that became active
    group: str = ""  # alarms of a group that activate together share one first-out alarm
    is_suppressed: bool = False  # raised during an alarm flood and not urgent
    is_out_of_service: bool = False  # silenced until an operator returns it to service
    shelved_until_ns: int | None = None  # silenced until then; None: not shelved
    is_shelved_once: bool = False  # shelving ends sooner if it clears
    comment: str = ""  # the last comment
    comment_by: str = ""  # its author, if known
    changed_by: str = ""  # the user who last acted on the alarm; "" if the process caused the change
    value: AlarmValue = None  # the tag's value at the last change
    onset_value: AlarmValue = None  # once it has cleared: the value that raised it
    unit: str = ""
    limit: float | None = None  # the limit that was passed, in the unit of the value
    quality: Quality = GOOD  # quality of the current value; if bad, it is unknown whether the condition holds
    source_time_ns: int | None = None  # the device's time of the value at the change; None if it gave none
    onset_ns: int | None = None  # time of the last activation; None if it was never active
    changed_ns: int = 0
    onset_sequence: int = 0  # `sequence` at the last activation
    sequence: int = 0  # change counter shared by all alarms and kept across restarts; higher is newer

    @property
    def name(self) -> str:
        """`device/tag:condition`, unique in the gateway. Names of devices and tags have no colon."""
        return f"{self.source}:{self.condition}"

    @property
    def device(self) -> str:
        """The name of the device that the alarm belongs to."""
        return self.source.partition("/")[0]

    @property
    def is_retained(self) -> bool:
        """Whether it is in the list of alarms: active, or latched, or not acknowledged."""
        return self.is_active or self.is_latched or not self.is_acknowledged

    @property
    def is_silenced_by_operator(self) -> bool:
        """Whether an operator shelved the alarm or took it out of service."""
        return self.is_out_of_service or self.shelved_until_ns is not None

    @property
    def is_silenced(self) -> bool:
        """Whether the alarm is shelved, out of service or suppressed."""
        return self.is_silenced_by_operator or self.is_suppressed


@runtime_checkable
class RepeatsAlarms(Protocol):
    """The alarm engine's interface for the uplinks that publish its changes."""

    def receiver_may_be_empty(self, uplink: str) -> None:
        """Repeat the listed alarms for an uplink. It calls this before it sends on a new connection."""
        ...


@runtime_checkable
class Alarms(Protocol):
    """The alarm engine's interface for the console, uplinks and servers. Called in the event loop.

    Each operator action is authorised, audited and persisted before the call returns. The call returns a
    human-readable rejection reason, or "" on success. `by` identifies the user, such as "SERVER:anna".
    """

    def current(self) -> Sequence[AlarmState]:
        """Return the retained, shelved and out-of-service alarms, highest priority
        first, then newest first.
        """
        ...

    def find(self, name: str) -> AlarmState | None:
        """Return the named alarm, even in its normal state, or None if it does not exist."""
        ...

    def configured(self) -> Collection[AlarmState]:
        """Return all configured alarms, including those in the normal state.

        Only a reload changes the set.
        """
        ...

    def subscribe(self, callback: Callable[[AlarmState], None]) -> Callable[[], None]:
        """Call `callback` with the new state on each change, in order. Return a function that unsubscribes.

        The callback must not block or raise. It also receives silenced alarms: see `is_silenced`.
        """
        ...

    async def acknowledge(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Acknowledge an alarm.

        Rejected if it was activated again after the state identified by `sequence`.
        """
        ...

    async def confirm(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        """Confirm that the cause of an acknowledged alarm has been dealt with."""
        ...

    async def comment(self, name: str, text: str, *, by: str) -> str:
        """Add a comment; nothing else changes."""
        ...

    async def shelve(
        self, name: str, *, for_ns: int | None, by: str, comment: str = "", once: bool = False
    ) -> str:
        """Silence an alarm for `for_ns`, or for the maximum time if None. A longer time is rejected.

        With `once`, shelving ends early when the alarm clears.
        """
        ...

    async def unshelve(self, name: str, *, by: str, comment: str = "") -> str:
        """End the shelving of an alarm early."""
        ...

    async def take_out_of_service(self, name: str, *, by: str, comment: str = "") -> str:
        """Silence an alarm until it is returned to service. Its tag is still read and published."""
        ...

    async def return_to_service(self, name: str, *, by: str, comment: str = "") -> str:
        """Return an out-of-service alarm to service."""
        ...


class Fault(msgspec.Struct, frozen=True, kw_only=True):
    """A fault reported by a device."""

    code: str  # stable code defined by the device or the standard: "spn 100 fmi 1", "emcy 8130"
    text: str = ""  # human-readable description, also given for known codes
    priority: AlarmPriority = AlarmPriority.MEDIUM
    value: AlarmValue = None  # additional data from the device, such as an occurrence count
    source_time_ns: int | None = None  # the device's time; None if it gave none


@runtime_checkable
class ReportedAlarms(Protocol):
    """Receiver of the faults that devices report. Called in the event loop; never blocks."""

    def report(self, device: str, faults: Collection[Fault], *, part: str = "") -> None:
        """Report the complete set of a device's active faults. Faults missing from it have cleared.

        Repeating the same set has no effect. `part` distinguishes independently reported sets of one device,
        such as those of several controllers; each call replaces only its own part.
        """
        ...

    def lost(self, device: str) -> None:
        """Report that the device is unreachable.

        Its faults keep their state, with quality `bad/comm-lost`.
        """
        ...


@runtime_checkable
class ActiveFaults(Protocol):
    """An alarm engine that keeps reported faults across a restart."""

    def active_faults(self, device: str, *, part: str = "") -> Collection[Fault]:
        """Return the set that was reported last, in this run or the previous one."""
        ...


@runtime_checkable
class RepeatedFaults(Protocol):
    """An alarm engine that can raise a fault's alarm while it is active."""

    def raise_again(self, device: str, code: str, *, part: str = "") -> None:
        """Begin a new, unacknowledged occurrence of an active fault, without clearing it first."""
        ...


@runtime_checkable
class FaultyDevices(Protocol):
    """An alarm engine that can list the devices with active faults."""

    def faulty_devices(self, part: str) -> Collection[str]:
        """Return the names of the devices that have an active fault of this part."""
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
        """The devices that report faults, or the link's own `link_source`.

        If empty, no alarm engine is needed.
        """
        ...


@runtime_checkable
class FaultReportingDriver(Protocol):
    """A driver or server that reports its own faults or those of its devices."""

    def report_faults_to(self, alarms: ReportedAlarms) -> None:
        """Set the receiver of faults. Called once, before `run`, if `fault_devices` is not empty."""
        ...


@runtime_checkable
class AlarmServer(Protocol):
    """A `PointServer` that exposes alarms to its clients."""

    def serve_alarms(self, alarms: Alarms) -> None:
        """Set the alarm engine. Called before `run` if the configuration has alarms.

        Otherwise it is called by the reload that adds the first alarms. Until then the server has no alarms.
        """
        ...
