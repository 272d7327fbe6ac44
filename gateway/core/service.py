"""The interface of services: bridges, uplinks, the cluster, HTTP and other parts of the running gateway.

A service inherits `Service` and overrides what it needs. A feature lists its services in `Feature.services`;
`gateway.runtime.service_list` has those that every gateway has.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Literal, Protocol, TypeVar, runtime_checkable

import msgspec

from gateway.core.bounded import QueueLevel
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily

Section_contra = TypeVar("Section_contra", contravariant=True)


class ServiceHealth(msgspec.Struct, frozen=True, kw_only=True):
    """The current problems of a part of the gateway.

    Each text is displayed with the part's name as a prefix.
    """

    reasons: tuple[str, ...] = ()  # why it does not work; `/healthz` responds with 503
    warnings: tuple[str, ...] = ()  # what needs attention although it works
    notices: tuple[str, ...] = ()  # worth knowing, but no problem: no state, alarm or exit status changes
    expiring_certificates: tuple[str, ...] = ()  # those of `warnings` that raise the `certificate` alarm
    names_itself: bool = False  # the texts already name the part, so no prefix is added


class MonitoredPart(Protocol):
    """A part of the gateway with status, metrics and health. All methods return at once, from memory."""

    def health(self) -> ServiceHealth:
        """Return the current problems and warnings."""
        return HEALTHY

    def components(self) -> Iterable[Component]:
        """Return the things in this part that can fail separately. A part without any is one component."""
        return ()

    def status(self) -> object:
        """Return the object that `/v1/status` shows under the part's name, or None to omit it."""
        return None

    def summary(self) -> str:
        """Return a short summary for `systemctl status`, or an empty string to omit it."""
        return ""

    def levels(self) -> Iterable[QueueLevel]:
        """Return the depth and limit of each queue and buffer."""
        return ()

    def metrics(self) -> Iterable[MetricFamily]:
        """Return additional metrics that are not derived from `status` or `levels`."""
        return ()

    def each_second(self) -> None:
        """Called each second, for rates and for checks that depend on time."""
        return


class Service(MonitoredPart, Protocol[Section_contra]):
    """A part with a life cycle: construction, `start`, any number of `reload` calls, then `stop`.

    `section` is the service's own part of the configuration.
    """

    async def start(self, section: Section_contra) -> None:
        """Start the service. Long-running work belongs in a task.

        If this raises an exception, the gateway runs without the service.
        """
        ...

    async def reload(self, section: Section_contra) -> bool:
        """Apply a new section. Return False if some settings only take effect after the gateway restarts.

        If this raises an exception, it must have changed nothing: the service continues with its previous
        settings.
        """
        ...

    async def stop(self) -> None:
        """Stop the service gracefully, within a second."""
        ...


@runtime_checkable
class HoldsDeviceConnections(Protocol):
    """A service that may have a port or a connection open that a new configuration's link needs."""

    async def close_device_connections(self) -> None:
        """Close them. Called at each reload, before new links start."""
        ...


@runtime_checkable
class ResumesAfterReload(Protocol):
    """A service that pauses work until someone has checked the configuration."""

    def resume_after_reload(self) -> None:
        """Resume after a reload, even without changes. A rejected or discovery reload does not count."""
        ...


class BacklogEntry(msgspec.Struct, frozen=True):
    """The undelivered data of one receiver."""

    kind: Literal["uplink", "destination"]
    name: str
    count: int  # documents for a destination; for an uplink, an upper limit of the batches


class KeepsBacklog(Protocol):
    """A service that keeps undelivered data in the journal's directory, which a restart can change."""

    def backlog(self) -> Sequence[BacklogEntry]:
        """Return an entry for each non-empty queue. Called before a stop."""
        ...

    def backlog_to_migrate(self, directory: str, backlog: Sequence[BacklogEntry]) -> Sequence[BacklogEntry]:
        """Return the entries of an earlier journal's backlog that `start` will move here. May block."""
        ...


HEALTHY = ServiceHealth()
