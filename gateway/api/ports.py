"""What the running gateway offers to services and routes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, cast

import msgspec

from gateway.aio.supervisor import Supervisor
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader, LinkDriver
from gateway.core.snapshot import Reading
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.plan.compiled import Compiled
from gateway.pipeline.plan.trial import TrialResult
from gateway.pipeline.views.source import UplinkStatus

if TYPE_CHECKING:  # loaded with the first change
    from gateway.change.transaction import Transaction

T = TypeVar("T")


class Devices(DeviceReader, Protocol):
    """The links to devices."""

    def driver_of(self, device: str) -> LinkDriver | None:
        """Return the driver of a device's link, or None if it is not running."""
        ...

    def compiled_links(self) -> Iterable[object]:
        """Return the `CompiledLink` of each running link."""
        ...


class UplinkMessages(Protocol):
    """The uplinks, for services that send single messages through them."""

    async def publish(
        self, uplink: str, topic: bytes, payload: bytes, *, is_urgent: bool = False
    ) -> str | None:
        """Return None once the receiver has the message, or the reason if it rejects it for good.

        Raises `LinkError` if the caller should retry later. An urgent message is also sent when the uplink's
        data budget is used up.
        """
        ...

    def connection(self, uplink: str) -> int:
        """Return a number that no earlier connection had, or 0 while the uplink is not connected."""
        ...

    def status(self) -> Sequence[UplinkStatus]:
        """Return the status of each uplink."""
        ...


class Configuration(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of the running gateway, and the ways to change it."""

    directory: Path  # the files that it names are relative to this
    main_file: Path  # need not be called gateway.yaml
    journal: Path  # the journal's directory in this run, which may be on another disk than the state
    compiled: Callable[[], Compiled]
    try_out: Callable[[Mapping[str, bytes | None]], Awaitable[TrialResult]]  # validates with other files
    reload: Callable[[], Awaitable[Sequence[str]]]  # returns when it is done, with the errors
    restart: Callable[[], None]  # stops in order, and starts again
    restart_pending: Callable[[], Sequence[str]]  # changed sections that apply at the next start
    start_failure: Callable[[], str | None]  # why this run fell back to older files; None while it starts
    snapshot: Callable[[Probing], Awaitable[GatewaySnapshot]]  # the state of every component
    transaction: Callable[[], Transaction]  # changes the configuration on trial


class Ports(msgspec.Struct, frozen=True, kw_only=True):
    """What nearly every service needs. It finds everything else by interface. Use it in the event loop."""

    clock: Clock
    site_clock: Clock  # also counts as synchronised if the site trusts the operating system's time
    supervisor: Supervisor  # `spawn` starts a lasting task, `launch` runs a coroutine once
    run_in_thread: RunInThread  # for small writes to the state directory
    filesystem: FileSystem
    state: Path  # the state directory
    site: Callable[[], Site]  # the active configuration
    read: Callable[[str, str], Reading | None]  # the last value of a device's tag
    _host: Mapping[object, object]
    _find: Callable[..., Sequence[Any]]  # as `services`

    def host(self, interface: Callable[..., T]) -> T:
        """Return a part that every gateway has. It stays the same object until the gateway stops.

        These are `Configuration`, `Devices`, `UplinkMessages`, `Hub`, `CommandDispatcher`, `ManualOverrides`,
        `Deliveries`, `Journal`, `HistoryService`, `Status` and `RecentLogs`.
        """
        if interface not in self._host:
            raise LookupError(f"the gateway has no {interface.__name__}; find services with Ports.service")
        return cast("T", self._host[interface])

    def service(self, interface: Callable[..., T], *, running_only: bool = True) -> T | None:
        """Return the first running service that is of this class or has this protocol's methods, or None.

        Call it at each use, because a reload may add or remove the service; it is a cached lookup. Without
        `running_only`, it also finds a service that has not started yet, failed to start, or has stopped.
        """
        matches: Sequence[T] = self._find(interface, running_only=running_only)
        return matches[0] if matches else None

    def services(self, interface: Callable[..., T], *, running_only: bool = True) -> Sequence[T]:
        """As `service`, but return all of them, in the order in which they start."""
        return self._find(interface, running_only=running_only)
