"""The interfaces between a driver and the gateway.

`compile_link` prepares everything that needs no I/O and returns a `CompiledLink`. That creates the
`LinkDriver`, which reads devices and sends them commands. `compile_server` returns a `CompiledServer`. That
creates the `PointServer`, whose clients read the gateway's points, receive events and send commands.
"""

from __future__ import annotations

import enum
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError, Problem
from gateway.core.frames import FrameLog
from gateway.core.health.components import ListenerLoad
from gateway.core.health.wire_counts import WireCounts
from gateway.core.point import Layout, Value
from gateway.core.ports import CommandService, CommandTarget, Sink
from gateway.core.quality import Quality
from gateway.core.tasks import Launch

if TYPE_CHECKING:  # for annotations only
    from pathlib import Path

    from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, Site
    from gateway.core.history import HistoryQuery, Page
    from gateway.core.snapshot import Snapshot

DeviceState: TypeAlias = Literal["ok", "degraded", "demoted", "unknown"]
"""A device's state.

`degraded`: some of its data is missing. `demoted`: it does not respond and is polled less often.
"""


class LinkState(enum.Enum):
    """State of a link."""

    DOWN = "down"
    CONNECTING = "connecting"
    UP = "up"  # also while the connection is closed because the peer closes idle ones


class DeviceReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one device. Counters start when the driver is created."""

    name: str
    state: DeviceState
    reason: str = ""  # why its state is not `ok`
    scans: int = 0
    failures: int = 0
    overruns: int = 0  # scans that were skipped or late because the last one had not ended
    identity: Mapping[str, str] = {}  # vendor, product, version … as the device reports them


class LinkReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one link. Counters start when the driver is created."""

    state: LinkState
    address: str  # the peer's address, or a server's listening address
    reason: str = ""  # why it is not up
    warning: str = ""  # a problem on a link that is up
    losses: tuple[str, ...] = ()  # the parts of `warning` that degrade the link's health; see `with_losses`
    counters: Mapping[str, int] = {}  # additional protocol-specific counters, keyed by human-readable names
    wire: WireCounts = WireCounts()
    connects: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    points_read: int = 0
    paused_scans: int = 0  # skipped because the storage was full
    devices: Collection[DeviceReport] = ()
    listener: ListenerLoad | None = None  # connection load, for a server that accepts connections
    is_passive: bool = False  # its devices send when they choose, so waiting for one (`unknown`) is no fault
    is_unresponsive: bool = False  # it is not up because no values arrive over its open connection

    @property
    def is_up(self) -> bool:
        """Whether the link works."""
        return self.state is LinkState.UP

    def with_losses(self, *warnings: str) -> LinkReport:
        """Return the report with warnings about input that is ignored or dropped. Empty ones are skipped."""
        warning = "; ".join(filter(None, (self.warning, *warnings)))
        return msgspec.structs.replace(self, warning=warning, losses=(*self.losses, *filter(None, warnings)))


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

    def levels(self) -> tuple[Level, ...]:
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
    """A compiled link that works despite errors in the files that it references."""

    @property
    def warnings(self) -> Sequence[str]:
        """One message per error, with the file, the line, and what was found and expected."""
        ...


class CurrentValueLink(Protocol):
    """A compiled link whose protocol reports states in order, like a subscription, and buffers no events."""

    @property
    def reports_current_values(self) -> bool:
        """Whether the last value of a point is the current one, even if its time is older than the previous.

        Without this property, an event with an older time is stored as history and does not change the tag.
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


class EventFeed(Protocol):
    """The gateway's side of a `gateway.pipeline.flow.delivery_queue.DeliveryQueue`, which servers create."""

    wake: Callable[[], None]

    @property
    def backlog(self) -> int:
        """Roughly how many records are not acknowledged."""
        ...

    def connect(self, lanes: Sequence[Sequence[Any]]) -> None:
        """Set the outboxes, the most urgent lane first."""
        ...

    def outboxes(self) -> Sequence[Any]:
        """Return the outboxes of all lanes."""
        ...


class PointServer(Protocol):
    """Lets clients read the gateway's points. With `LogsEvents` it also reports events other than values."""

    @property
    def frames(self) -> FrameLog | None:
        """The recent frames, for `gateway frames`; None if the server does not record them."""
        ...

    @property
    def points(self) -> int:
        """The number of points that clients can read."""
        ...

    @property
    def feeds(self) -> Mapping[str, EventFeed]:
        """The events that wait for each group of clients; empty for a protocol without events."""
        ...

    def bind(self, look: Callable[[Layout], Snapshot]) -> None:
        """Set the function that returns a layout's latest values.

        Called before `run`, and again after a reload.
        """
        ...

    async def run(self) -> None:
        """Serve until cancelled. An exception is logged and restarts only this server."""
        ...

    def report(self, now_ns: int) -> LinkReport:
        """Return the current status, like `LinkDriver.report` but without devices."""
        ...

    def levels(self) -> tuple[Level, ...]:
        """Return the depth and limit of each queue and buffer."""
        ...


@runtime_checkable
class AdaptingServer(Protocol):
    """A server that can change its exposed points without disconnecting clients."""

    def adapt(self, parts: CompiledServer) -> None:
        """Apply a configuration with the same `made_from`. Called at each reload, before `bind`."""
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
        self, query: HistoryQuery, *, done: Callable[[Page], None], failed: Callable[[int, str], None]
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


DiscoveredTagsCallback: TypeAlias = "Callable[[str, Sequence[tuple[str, dict[str, Any]]]], None]"
"""Callback `take_tags(device, tags)` that receives all discovered tags, each as a name and its configuration
keys.
"""


@runtime_checkable
class TagDiscoveryDriver(Protocol):
    """A driver that discovers the tags of devices whose configuration has `match`."""

    def report_tags_to(self, take_tags: DiscoveredTagsCallback) -> None:
        """Set the callback that adds discovered tags to the configuration. Called once, before `run`."""
        ...

    def find_tags(self) -> None:
        """Run tag discovery again, now or as soon as the device responds."""
        ...


@runtime_checkable
class ValueHoldingDriver(Protocol):
    """A `TagDiscoveryDriver` that holds values until their discovered tags are added."""

    def skip_tags(self, device: str, addresses: frozenset[str]) -> None:
        """Set the `at` of the discovered tags that will not be added, so that no value waits for them."""
        ...


class DiscoveredDevice(msgspec.Struct, frozen=True, kw_only=True):
    """A device that a pattern covers and that is not in the configuration yet."""

    label: str  # what its source calls it, as any text; the gateway derives a unique name from it
    keys: dict[str, Any]  # the keys that identify it; they replace those of the pattern


class DiscoveryDeferredError(GatewayError):
    """Devices cannot be added at present. The message says why, and the driver should retry."""


AddDevices: TypeAlias = Callable[[str, Sequence[DiscoveredDevice]], Awaitable[Sequence[str]]]
"""Callback `await add_devices(pattern, devices)` that stores devices and adds them to the configuration.

It returns, for each device, why it was rejected, or "" if `adapt` has been called with it. It raises
`DiscoveryDeferredError`. The driver enforces the pattern's `max_devices`.
"""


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
class ScheduledLink(Protocol):
    """An `AdaptingLink` that uses scan classes."""

    def with_scans(self, scans: Mapping[str, ScanClass]) -> AdaptingLink:
        """Return a copy whose `with_devices` uses these scan classes."""
        ...


@runtime_checkable
class IgnoringLink(Protocol):
    """A compiled link that would mistake the input of a disabled device for that of an unknown one."""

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


@runtime_checkable
class DeviceDiscoveryDriver(Protocol):
    """An `AdaptingDriver` that discovers the devices of patterns: see `config.resolve.device_patterns`."""

    def report_devices_to(self, add_devices: AddDevices) -> None:
        """Set the callback that adds devices to the configuration. Called once, before `run`."""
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

        A tag may be in one scan and one `Part.NAMED` read at the same time, but not in two of either.
        """
        ...


class DeviceReader(Protocol):
    """Triggers unscheduled reads of devices."""

    def read_now(self, device: str) -> str:
        """Request a read of all the device's tags.

        Return the reason if that is impossible, else an empty string.
        """
        ...


@runtime_checkable
class ReadsDevices(Protocol):
    """A server whose clients can trigger unscheduled device reads."""

    def read_devices_with(self, devices: DeviceReader) -> None:
        """Set the reader. Called once, before `run`."""
        ...


class CompiledServer(Protocol):
    """A server, prepared as far as possible without I/O."""

    @property
    def link(self) -> LinkSpec:
        """The link's configuration."""
        ...

    @property
    def made_from(self) -> tuple[object, ...]:
        """A comparison key for the server's configuration.

        A reload leaves the server running if it is unchanged.
        """
        ...

    @property
    def problems(self) -> Sequence[Problem]:
        """Configuration errors that model validation cannot detect."""
        ...

    def shows(self) -> str:
        """Return a one-line description of what clients can read, for `gateway plan`."""
        ...

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> PointServer:
        """Create the server. It opens nothing before `run`. Client commands go to `command_service`."""
        ...


CompileLink: TypeAlias = "Callable[[LinkSpec, Sequence[DeviceSpec], Mapping[str, ScanClass]], CompiledLink]"
"""A driver's function `compile_link(link, devices, scans)`, where `scans` maps names to scan classes."""

CompileServer: TypeAlias = "Callable[[Site, LinkSpec, Iterable[Layout]], CompiledServer]"
"""`compile_server(site, link, layouts)`; `layouts` contain all points that can be exposed."""
