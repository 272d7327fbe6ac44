"""The interfaces between a driver and the gateway.

`compile_link` works out everything that needs no I/O and returns a `CompiledLink`. This makes the
`LinkDriver`, which reads devices and sends them commands. `compile_server` returns a `CompiledServer`. This
makes the `PointServer`, whose clients read the gateway's points, receive events and send commands.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, TypeAlias, runtime_checkable

import msgspec

from gateway.core.bounded import Level
from gateway.core.clock import Clock
from gateway.core.components import ListenerLoad
from gateway.core.errors import Problem
from gateway.core.frames import FrameLog
from gateway.core.point import Layout, Value
from gateway.core.ports import CommandService, CommandTarget, Sink
from gateway.core.quality import Quality
from gateway.core.tasks import Launch
from gateway.core.wire_counts import WireCounts

if TYPE_CHECKING:  # for annotations only
    from pathlib import Path

    from gateway.config.site import DeviceSpec, LinkSpec, ScanClass, Site
    from gateway.core.history import Page, Question
    from gateway.core.snapshot import Snapshot

DeviceState: TypeAlias = Literal["ok", "degraded", "demoted", "unknown"]
"""`degraded`: some of its data is missing. `demoted`: it does not answer and is asked less often."""


class LinkState(enum.Enum):
    """State of a link."""

    DOWN = "down"
    CONNECTING = "connecting"
    UP = "up"  # also while the connection is closed because the peer closes idle ones


class DeviceReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one device. Counters begin when the driver is made."""

    name: str
    state: DeviceState
    reason: str = ""  # why its state is not `ok`
    scans: int = 0
    failures: int = 0
    overruns: int = 0  # scans that were skipped or late because the last one had not ended
    identity: Mapping[str, str] = {}  # vendor, product, version … as the device reports them


class LinkReport(msgspec.Struct, frozen=True, kw_only=True):
    """Status of one link. Counters begin when the driver is made."""

    state: LinkState
    address: str  # of the peer, or where a server listens
    reason: str = ""  # why it is not up
    warning: str = ""  # what is wrong although it is up
    counters: Mapping[str, int] = {}  # what its protocol counts besides, by names for people
    wire: WireCounts = WireCounts()
    connects: int = 0
    bytes_received: int = 0
    bytes_sent: int = 0
    points_read: int = 0
    paused_scans: int = 0  # skipped because the storage was full
    devices: Collection[DeviceReport] = ()
    listener: ListenerLoad | None = None  # of a server that accepts connections

    @property
    def is_up(self) -> bool:
        """Whether the link works."""
        return self.state is LinkState.UP


@runtime_checkable
class LinkDriver(CommandTarget, Protocol):
    """Reads the devices of one link. It can also be a `JudgingTarget` and a `SelectTarget`."""

    @property
    def frames(self) -> FrameLog | None:
        """The last frames, for `gateway frames`; None if the driver does not offer them."""
        ...

    async def run(self) -> None:
        """Work until cancelled. After an exception, which is logged, only this link is started again."""
        ...

    def report(self, now_ns: int) -> LinkReport:
        """The current status, from memory. Called each second. `now_ns`: monotonic."""
        ...

    def levels(self) -> tuple[Level, ...]:
        """How full each queue and buffer is, with its limit."""
        ...

    def offline_reason(self, device: str) -> str:
        """Why the device can take no commands now; empty while it can."""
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
        """Errors of the configuration that the models cannot find."""
        ...

    def make_driver(self, *, sink: Sink, clock: Clock) -> LinkDriver:
        """Make the driver. It opens nothing before `run`."""
        ...


@runtime_checkable
class DoubtfulLink(Protocol):
    """A compiled link that works although files that it names have faults."""

    @property
    def warnings(self) -> Sequence[str]:
        """Each fault with file and line, what was found and what was expected."""
        ...


class CurrentValueLink(Protocol):
    """A compiled link whose protocol reports states in order, like a subscription, and buffers no events."""

    @property
    def reports_current_values(self) -> bool:
        """Whether the last value of a point is the current one, even if its time is older than the previous.

        Without this property, an event with an older time is stored as history and does not change the tag.
        """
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
    gap_ns: int  # configured pauses after the answers


@runtime_checkable
class PolledLink(Protocol):
    """A compiled link that polls its devices. `gateway plan` shows its load."""

    @property
    def link(self) -> LinkSpec:
        """As `CompiledLink.link`."""
        ...

    @property
    def in_flight_max(self) -> int:
        """How many requests can be in progress at once."""
        ...

    def costs(self) -> Sequence[ScanCost]:
        """The load of each scan class."""
        ...


@runtime_checkable
class ReportingLink(Protocol):
    """A compiled link whose devices report by themselves. `gateway plan` shows a line about it."""

    @property
    def link(self) -> LinkSpec:
        """As `CompiledLink.link`."""
        ...

    def reports(self) -> str:
        """What the devices report, and how often."""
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
        """As `LinkDriver.frames`."""
        ...

    @property
    def points(self) -> int:
        """How many points clients can read."""
        ...

    @property
    def feeds(self) -> Mapping[str, EventFeed]:
        """The events that wait for each group of clients; empty for a protocol without events."""
        ...

    def bind(self, look: Callable[[Layout], Snapshot]) -> None:
        """Sets where the last values are read from. Called before `run`, and again after a reload."""
        ...

    async def run(self) -> None:
        """Serve until cancelled; as `LinkDriver.run`."""
        ...

    def report(self, now_ns: int) -> LinkReport:
        """As `LinkDriver.report`; without devices."""
        ...

    def levels(self) -> tuple[Level, ...]:
        """As `LinkDriver.levels`."""
        ...


@runtime_checkable
class AdaptingServer(Protocol):
    """A server whose clients stay connected while other points are exposed."""

    def adapt(self, parts: CompiledServer) -> None:
        """Take over a configuration with the same `made_from`. Called at each reload, before `bind`."""
        ...


@runtime_checkable
class KeepsFiles(Protocol):
    """A driver or a server that keeps files of its own, such as certificates."""

    def store_in(self, state: Path) -> None:
        """The gateway's state directory. Called once, before `run`."""
        ...


class PastValues(Protocol):
    """Answers questions about what the journal keeps as history."""

    def ask(
        self, question: Question, *, done: Callable[[Page], None], failed: Callable[[int, str], None]
    ) -> Callable[[], None] | None:
        """Work it out aside and call exactly one of them, unless the returned function gives it up.

        `failed(code, reason)` has an HTTP status. None where as many as allowed are at work.
        """
        ...


@runtime_checkable
class ReadsHistory(Protocol):
    """A server whose clients read past values, or a driver that goes on from the last ones."""

    def recall_from(self, history: PastValues) -> None:
        """Sets where they come from. Called once, before `run`."""
        ...


TakeTags: TypeAlias = "Callable[[str, Sequence[tuple[str, dict[str, Any]]]], None]"
"""`take_tags(device, tags)`: everything that is there now, each with a name and the keys that users write."""


@runtime_checkable
class TagFindingDriver(Protocol):
    """A driver that finds tags of devices by itself: of those whose configuration has `match`."""

    def report_tags_to(self, take_tags: TakeTags) -> None:
        """Sets who takes them into the configuration. Called once, before `run`."""
        ...

    def find_tags(self) -> None:
        """Look for them again, now or when the device answers."""
        ...


FindValue: TypeAlias = Callable[[str, str], tuple[Value, Quality] | None]
"""`find_value(device, tag)`: as people are shown it now; None where there is no such tag."""


@runtime_checkable
class ConditionalDriver(Protocol):
    """A driver that does something only while other tags of the site allow it."""

    def find_values_with(self, find_value: FindValue) -> None:
        """Sets how it looks at them. Called once, before `run`."""
        ...


@runtime_checkable
class AskableDriver(Protocol):
    """A driver that can ask a device at once, whatever its schedule says."""

    def read_now(self, device: str) -> None:
        """Ask for all its tags, also where it is left alone because it did not answer. Returns at once."""
        ...


class DeviceReader(Protocol):
    """Asks devices out of turn."""

    def read_now(self, device: str) -> str:
        """Have it asked for all its tags; why that cannot be, else empty."""
        ...


@runtime_checkable
class ReadsDevices(Protocol):
    """A server that has devices read out of turn for its clients."""

    def read_devices_with(self, devices: DeviceReader) -> None:
        """Set the reader. Called once, before `run`."""
        ...


class CompiledServer(Protocol):
    """A server, prepared as far as possible without I/O."""

    @property
    def link(self) -> LinkSpec:
        """As `CompiledLink.link`."""
        ...

    @property
    def made_from(self) -> tuple[object, ...]:
        """Equal for two configurations of the same server: a reload then leaves it running."""
        ...

    @property
    def problems(self) -> Sequence[Problem]:
        """As `CompiledLink.problems`."""
        ...

    def shows(self) -> str:
        """What clients can read, as a line for `gateway plan`."""
        ...

    def make_server(self, *, command_service: CommandService, launch: Launch, clock: Clock) -> PointServer:
        """Make the server. It opens nothing before `run`. Commands of clients go to `command_service`."""
        ...


CompileLink: TypeAlias = "Callable[[LinkSpec, Sequence[DeviceSpec], Mapping[str, ScanClass]], CompiledLink]"
"""`compile_link(link, devices, scans)`; scan classes by name."""

CompileServer: TypeAlias = "Callable[[Site, LinkSpec, Iterable[Layout]], CompiledServer]"
"""`compile_server(site, link, layouts)`; `layouts` contain all points that can be exposed."""
