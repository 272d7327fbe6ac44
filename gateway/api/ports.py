"""The interfaces that the running gateway provides to services and routes."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, cast

import msgspec

from gateway.aio.tasks.supervisor import Supervisor
from gateway.change.snapshot import GatewaySnapshot, Probing
from gateway.config.parsing.sources import Sources
from gateway.config.site import Site
from gateway.core.changes.change_plan import Plan
from gateway.core.clock import Clock
from gateway.core.driver import DeviceReader, LinkDriver
from gateway.core.snapshot import LatestReading
from gateway.core.tasks import RunInThread
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.trial.config_dry_run import ConfigDryRunResult
from gateway.pipeline.views.source import UplinkStatus

if TYPE_CHECKING:  # imported on the first configuration change
    from gateway.change.transaction import Transaction
    from gateway.core.pair.shared_state import Confirm, SharedPositions, SharingDriver

T = TypeVar("T")


class Devices(DeviceReader, Protocol):
    """Access to the running device links."""

    def driver_of(self, device: str) -> LinkDriver | None:
        """Return the driver of a device's link, or None if it is not running."""
        ...

    def driver_of_link(self, link: str) -> LinkDriver | None:
        """Return the driver of a link, or None if it is not running."""
        ...

    def confirm_with(self, confirm: Confirm, is_current: Callable[[], bool]) -> None:
        """Pass the arguments to each `SharingDriver` that is created from now on."""
        ...

    def sharing_drivers(self) -> Sequence[SharingDriver]:
        """Return the running drivers that share stored values with the other gateway of a pair."""
        ...

    def resume_positions(self) -> SharedPositions:
        """Return the resume positions, which a pair shares."""
        ...

    def compiled_links(self) -> Iterable[object]:
        """Return the `CompiledLink` of each running link."""
        ...

    def open_exclusive_links(self) -> list[str]:
        """Return the names of the links that must close before the partner in a pair may open them."""
        ...

    async def drain_exclusive_links(self) -> None:
        """Receive the values that the devices of these links have queued."""
        ...


class UplinkMessages(Protocol):
    """The uplinks, for services that send single messages through them."""

    async def publish(
        self, uplink: str, topic: bytes, payload: bytes, *, is_urgent: bool = False
    ) -> str | None:
        """Publish a message.

        Return None once the receiver has it, or the reason if it is rejected permanently.

        Raises `LinkError` if the caller should retry later. An urgent message is sent even when the uplink's
        data budget is used up.
        """
        ...

    async def publish_retained(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        """Like an urgent `publish`, for a topic in `SiteSection.retained`. A standby raises `LinkError`."""
        ...

    def connection(self, uplink: str) -> int:
        """Return a unique number for the uplink's current connection, or 0 while it is not connected."""
        ...

    def command_connection(self, uplink: str) -> int:
        """Like `connection`, but independent of the role in a pair, because a standby receives too."""
        ...

    def status(self) -> Sequence[UplinkStatus]:
        """Return the status of each uplink."""
        ...


class Configuration(msgspec.Struct, frozen=True, kw_only=True):
    """The configuration of the running gateway, and the functions that change it."""

    directory: Path  # base directory of the relative paths in the configuration
    main_file: Path  # need not be called gateway.yaml
    journal: Path  # the journal's directory in this run, which may be on another disk than the state
    compiled: Callable[[], CompiledSite]
    # validates the configuration with the given files replaced (dry run)
    try_out: Callable[[Mapping[str, bytes | None]], Awaitable[ConfigDryRunResult]]
    # the same without the effect, at a cost that depends mostly on what has changed
    validate: Callable[[Mapping[str, bytes | None]], Awaitable[ConfigDryRunResult]]
    plan: Callable[[bytes], Awaitable[Plan]]  # the change plan for a packed description
    reload: Callable[[], Awaitable[Sequence[str]]]  # waits for the reload and returns its errors
    restart: Callable[[], None]  # shuts down gracefully and starts again
    restart_pending: Callable[[], Sequence[str]]  # changed sections that apply at the next start
    reload_notices: Callable[[], Sequence[str]] = tuple  # about edits of the last reload that have no effect
    start_failure: Callable[[], str | None]  # why this run fell back to older files; None while it starts
    snapshot: Callable[[Probing], Awaitable[GatewaySnapshot]]  # the state of every component
    # returns the transaction for changes that are pending confirmation
    transaction: Callable[[], Transaction]
    is_changing: Callable[[], bool]  # during the start, a reload or a transaction
    # Registers a last step before a valid configuration is applied, except in a rollback. The step returns
    # the reasons for rejecting it.
    before_reload: Callable[[Callable[[Sources], Awaitable[Sequence[str]]]], None]


class Ports(msgspec.Struct, frozen=True, kw_only=True):
    """The dependencies that most services need; others are looked up by interface.

    Use it only in the event loop.
    """

    clock: Clock
    site_clock: Clock  # also counts as synchronised if the site trusts the operating system's time
    supervisor: Supervisor  # `spawn` starts a long-running task, `launch` runs a coroutine once
    run_in_thread: RunInThread  # for small writes to the state directory
    filesystem: FileSystem
    state: Path  # the state directory
    site: Callable[[], Site]  # the active configuration
    read: Callable[[str, str], LatestReading | None]  # the last value of a device's tag
    # why the service with this name is not running; empty if it runs or is not configured
    outage: Callable[[str], str] = lambda _name: ""
    _host: Mapping[object, object]
    _find: Callable[..., Sequence[Any]]  # implements `services`

    def host(self, interface: Callable[..., T]) -> T:
        """Return a core component that every gateway has. It remains the same object until the gateway stops.

        These are `Configuration`, `Devices`, `UplinkMessages`, `Hub`, `CommandDispatcher`, `ManualOverrides`,
        `Deliveries`, `Journal`, `HistoryService`, `Status`, `RecentLogs`, `WrittenValues`, `Probation`,
        `ClockGrace`, `Ownerless`, `SharedPulseStore`, `ResumePositions`, `ServicePositions` and `OutputGate`.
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
        """Return all services that `service` would match, in start order."""
        return self._find(interface, running_only=running_only)
