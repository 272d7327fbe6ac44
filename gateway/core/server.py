"""The interfaces between a driver's server and the gateway.

`compile_server` returns a `CompiledServer`. That creates the `PointServer`, whose clients read the gateway's
points, receive events and send commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Protocol, TypeAlias, runtime_checkable

from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.errors import Problem
from gateway.core.frames import FrameLog
from gateway.core.health.link_report import LinkReport
from gateway.core.point import Layout
from gateway.core.ports import CommandService
from gateway.core.tasks import Launch

if TYPE_CHECKING:  # for annotations only
    from gateway.config.site import LinkSpec, Site
    from gateway.core.snapshot import Snapshot


class EventFeed(Protocol):
    """The gateway's side of a `DeliveryQueue`, which servers create."""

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
    """Lets clients read the gateway's tags. With `LogsEvents` it also reports events other than values."""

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

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return the depth and limit of each queue and buffer."""
        ...


@runtime_checkable
class AdaptingServer(Protocol):
    """A server that can change its exposed tags without disconnecting clients."""

    def adapt(self, parts: CompiledServer) -> None:
        """Apply a configuration with the same `made_from`. Called at each reload, before `bind`."""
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


CompileServer: TypeAlias = "Callable[[Site, LinkSpec, Iterable[Layout]], CompiledServer]"
"""`compile_server(site, link, layouts)`; `layouts` contain all points that can be exposed."""
