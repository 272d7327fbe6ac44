"""The interfaces between a driver and the gateway.

`compile_link` prepares everything that needs no I/O and returns a `CompiledLink`. That creates the
`LinkDriver`, which reads devices and sends them commands.

The reports, and the interfaces for servers and discovery, can also be imported from here.
"""

# ruff: noqa: PLC0414 - re-exports

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.discovery import AddDevices as AddDevices
from gateway.core.discovery import DeviceDiscoveryDriver as DeviceDiscoveryDriver
from gateway.core.discovery import DiscoveredDevice as DiscoveredDevice
from gateway.core.discovery import DiscoveredTagsCallback as DiscoveredTagsCallback
from gateway.core.discovery import DiscoveryDeferredError as DiscoveryDeferredError
from gateway.core.discovery import TagDiscoveryDriver as TagDiscoveryDriver
from gateway.core.discovery import ValueHoldingDriver as ValueHoldingDriver
from gateway.core.errors import Problem
from gateway.core.frames import FrameLog
from gateway.core.health.link_report import DeviceReport as DeviceReport
from gateway.core.health.link_report import DeviceState as DeviceState
from gateway.core.health.link_report import LinkReport as LinkReport
from gateway.core.health.link_report import LinkState as LinkState
from gateway.core.point import Layout, Value
from gateway.core.ports import CommandTarget, Sink
from gateway.core.quality import Quality
from gateway.core.server import AdaptingServer as AdaptingServer
from gateway.core.server import CompiledServer as CompiledServer
from gateway.core.server import CompileServer as CompileServer
from gateway.core.server import DeviceReader as DeviceReader
from gateway.core.server import EventFeed as EventFeed
from gateway.core.server import PointServer as PointServer
from gateway.core.server import ReadsDevices as ReadsDevices

if TYPE_CHECKING:  # for annotations only
    from pathlib import Path

    from gateway.config.site import DeviceSpec, LinkSpec, ScanClass
    from gateway.core.history import HistoryPage, HistoryQuery


@runtime_checkable
class LinkDriver(CommandTarget, Protocol):
    """Reads the devices of one link. It can also be a `ValidatingTarget` and a `SelectTarget`."""

    @property
    def frames(self) -> FrameLog | None:
        """The last frames, for `gateway frames`; None if the driver does not offer them."""
        ...

    async def run(self) -> None:
        """Run until cancelled. An exception is logged and restarts only this link."""
        ...

    def report(self, now_ns: int) -> LinkReport:
        """Return the current status without I/O. Called every second; `now_ns` is monotonic."""
        ...

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of each queue and buffer."""
        ...

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string, also if the driver only reads.

        Commands are rejected with this reason, and Sparkplug reports the device as dead.
        """
        ...


@runtime_checkable
class CompiledLink(Protocol):
    """A link with its devices, prepared as far as possible without I/O."""

    @property
    def link(self) -> LinkSpec:
        """The link's configuration."""
        ...

    @property
    def layouts(self) -> Sequence[Layout]:
        """Ordered sets of points that are read together. Always return the same objects."""
        ...

    @property
    def problems(self) -> Sequence[Problem]:
        """Configuration errors that model validation cannot detect."""
        ...

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """Create the driver. It opens nothing before `run`."""
        ...


@runtime_checkable
class LinkWithWarnings(Protocol):
    """A compiled link that works despite risky settings, or errors in the files that it references."""

    @property
    def warnings(self) -> Sequence[str]:
        """One message for each, with its location, and what was found and expected."""
        ...


class CurrentValueLink(Protocol):
    """A compiled link whose protocol reports states in order, like a subscription, and buffers no events."""

    @property
    def reports_current_values(self) -> bool:
        """Whether the last value of a point is the current one, even if its time is older than the previous.

        Without this property, an event with an older time is stored as history and does not change the tag.
        """
        ...


class ReplayingLink(Protocol):
    """A compiled link whose devices buffer their events during an outage, and deliver them afterwards."""

    @property
    def replays_events(self) -> bool:
        """Whether a tag without an event was unchanged, unless the driver calls `report_lost_events`.

        Calculated tags then combine a replayed event with the earlier state of such a tag.
        """
        ...


@runtime_checkable
class MessageLink(Protocol):
    """A compiled link whose devices push messages, which cannot be read again."""

    @property
    def delivers_messages(self) -> bool:
        """Whether each message is one event batch with `is_message`, in which no point repeats.

        With `reports_current_values`, a point that a message omits is unchanged. Otherwise it is unknown.
        """
        ...


@runtime_checkable
class ScanningLink(Protocol):
    """A `ReportingLink` that also has layouts which it reads as a whole, and not point by point."""

    def scanned_layouts(self) -> Sequence[Layout]:
        """Return the layouts for which each batch has all points."""
        ...


class ScanCost(msgspec.Struct, frozen=True, kw_only=True):
    """Load of one scan of all devices in a scan class."""

    name: str
    every_ns: int  # 0: continuous
    devices: int
    requests: int
    registers: int
    bits: int
    bytes: int  # in both directions, without TCP/IP headers
    wire_ns: int  # duration of the frames on a serial line; 0 on a network
    gap_ns: int  # configured pauses after responses


@runtime_checkable
class PolledLink(Protocol):
    """A compiled link that polls its devices. `gateway plan` shows its load."""

    @property
    def link(self) -> LinkSpec:
        """The link's configuration."""
        ...

    @property
    def in_flight_max(self) -> int:
        """How many requests can be in progress at once."""
        ...

    def costs(self) -> Sequence[ScanCost]:
        """Return the load of each scan class."""
        ...


@runtime_checkable
class ConcurrentLink(Protocol):
    """A `PolledLink` with the key `max_in_flight`. The plan and the status suggest it if scans are late."""

    def useful_in_flight_max(self) -> int:
        """Return the highest `max_in_flight` that can shorten the scans, or 1 if raising it cannot help."""
        ...


@runtime_checkable
class ReportingLink(Protocol):
    """A compiled link whose devices send data unsolicited. `gateway plan` shows a line about it."""

    @property
    def link(self) -> LinkSpec:
        """The link's configuration."""
        ...

    def reports(self) -> str:
        """Return a one-line description of what the devices report, and how often."""
        ...


@runtime_checkable
class KeepsFiles(Protocol):
    """A driver or a server that keeps files of its own, such as certificates."""

    def set_state_dir(self, state: Path) -> None:
        """Set the gateway's state directory. Called once, before `run`."""
        ...


@runtime_checkable
class InheritingDriver(Protocol):
    """A driver with state in memory that must survive a reload, such as values that it repeats."""

    def inherit(self, previous: object) -> None:
        """Copy state from a stopped driver if it served the same peer, whatever its link was called.

        Called before `run`, once for each driver of the same kind that the reload stopped.
        """
        ...


@runtime_checkable
class HandingOverDriver(Protocol):
    """An `InheritingDriver` that can leave its session on the device open for its successor."""

    def expect_successor(self) -> None:
        """Prepare for a reload that replaces the driver with one that has the same link settings."""
        ...


@runtime_checkable
class DrainingDriver(Protocol):
    """A driver whose device discards its queued values when the connection is closed."""

    async def drain(self) -> None:
        """Pass the queued values to the sink. A reload awaits this briefly before it cancels `run`."""
        ...


class PastValues(Protocol):
    """Runs queries on the history stored in the journal."""

    def query(
        self, query: HistoryQuery, *, done: Callable[[HistoryPage], None], failed: Callable[[int, str], None]
    ) -> Callable[[], None] | None:
        """Run a query in the background and call exactly one of `done` and `failed`, unless it is cancelled.

        Return a function that cancels it, or None if too many queries are running. `failed(code, reason)`
        receives an HTTP status.
        """
        ...


@runtime_checkable
class ReadsHistory(Protocol):
    """A server whose clients read history, or a driver that resumes from the last stored values."""

    def recall_from(self, history: PastValues) -> None:
        """Set the history query service. Called once, before `run`."""
        ...


@runtime_checkable
class SourceFilteringLink(Protocol):
    """A compiled link that lets its peer apply the tags' deadbands."""

    @property
    def deadband_tags(self) -> Collection[str]:
        """The `device/tag` names of the tags that have a deadband."""
        ...

    def with_unfiltered(self, tags: frozenset[str]) -> CompiledLink:
        """Return a link that receives every change of these tags: this link, if it is already the same."""
        ...


@runtime_checkable
class AdaptingLink(Protocol):
    """A compiled link whose devices can change without a restart, because their values cannot be polled.

    Its driver is an `AdaptingDriver`. Scan classes must not affect it, unless it is a `ScheduledLink`.
    """

    def with_devices(self, devices: Sequence[DeviceSpec], unchanged: Collection[str]) -> CompiledLink | None:
        """Return a link for `devices`, or None if the link must restart.

        The devices named in `unchanged` must keep their layout objects, and all others get new ones. Called
        in a thread, also for dry runs, so it must not change this link.
        """
        ...


@runtime_checkable
class KeepingLink(Protocol):
    """An `AdaptingLink` whose changed devices keep the readings of their unchanged tags.

    The gateway sets `kept_tags`, by device, on the result of `with_devices`, and keeps showing their values.
    The driver must let these values expire as if the reload had not happened.
    """

    kept_tags: Mapping[str, Collection[str]]


@runtime_checkable
class ScheduledLink(Protocol):
    """An `AdaptingLink` that uses scan classes."""

    def with_scans(self, scans: Mapping[str, ScanClass]) -> AdaptingLink:
        """Return a copy whose `with_devices` uses these scan classes."""
        ...


@runtime_checkable
class IgnoringLink(Protocol):
    """A compiled link that must know its disabled devices, for example to recognise their input."""

    def ignoring(self, devices: Sequence[DeviceSpec]) -> CompiledLink:
        """Return a link with the same layouts that neither discovers these devices nor warns about them."""
        ...


@runtime_checkable
class AdaptingDriver(Protocol):
    """The driver of an `AdaptingLink`."""

    def adapt(self, parts: CompiledLink) -> None:
        """Switch to a result of `with_devices` without disturbing the unchanged devices.

        The sink already has the new layouts, and no longer accepts the replaced ones.
        """
        ...


FindValue: TypeAlias = Callable[[str, str], tuple[Value, Quality] | None]
"""Callback `find_value(device, tag)` that returns the displayed value and quality, or None for an unknown
tag.
"""


@runtime_checkable
class ConditionalDriver(Protocol):
    """A driver that does something only while other tags of the site allow it."""

    def find_values_with(self, find_value: FindValue) -> None:
        """Set the function that looks up other tags' values. Called once, before `run`."""
        ...


@runtime_checkable
class OnDemandDriver(Protocol):
    """A driver that can poll a device immediately, outside its schedule."""

    def read_now(self, device: str) -> None:
        """Request a read of all the device's tags, even if it is demoted. Returns immediately."""
        ...


@runtime_checkable
class TagReader(Protocol):
    """A driver that can read single tags. Without it, `read_now` follows each write to a scanned tag."""

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Request a read that starts after this call, and pass its values to the sink. Returns immediately.

        It is called after writes, repeatedly until the device shows them, so requests must not accumulate.
        The driver skips tags that it does not poll, and may read more than `tags`.
        """
        ...


@runtime_checkable
class ScanRepeater(Protocol):
    """A driver with named reads that can add a scan, so that rules for whole scans get a written value."""

    def scan_again(self, layout: Layout) -> None:
        """Request a scan that starts after this call, if the layout is polled. Requests are combined."""
        ...


@runtime_checkable
class NamedReader(Protocol):
    """A driver that can read any of its tags by name. Without it, a record calls `read_now`."""

    def read_named(self, device: str, tags: Collection[str]) -> None:
        """Request a read like `TagReader.read_tags`, but pass on every tag, even if it is unchanged.

        A tag may be in one scan and one `ScanPart.NAMED` read at the same time, but not in two of either.
        """
        ...


@runtime_checkable
class RelocatingDriver(Protocol):
    """A `NamedReader` whose tags can show other variables after a download, until it finds them again."""

    def found_address(self, device: str, tag: str) -> object:
        """Return where the tag's values now come from, or None if that is unknown or cannot change."""
        ...


CompileLink: TypeAlias = "Callable[[LinkSpec, Sequence[DeviceSpec], Mapping[str, ScanClass]], CompiledLink]"
"""A driver's function `compile_link(link, devices, scans)`, where `scans` maps names to scan classes."""
