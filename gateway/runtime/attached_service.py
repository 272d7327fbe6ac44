"""Wraps one service of a running gateway.

Its exceptions are logged and shown in the status, and other services keep running.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from typing import Any, Final, TypeVar

import msgspec

from gateway.aio.tasks.cancellation import closed_at, stray_cancellation_as_error
from gateway.api.ports import Ports
from gateway.core.batch import Batch
from gateway.core.bounded import QueueLevel
from gateway.core.command import Command, CommandResult
from gateway.core.errors import GatewayError, InvariantError
from gateway.core.formats import STATE_FORMATS
from gateway.core.frames import FrameLog, FrameSource
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.health.metrics import MetricFamily, check_family
from gateway.core.ports import CommandListener
from gateway.core.service import HEALTHY, HoldsDeviceConnections, MonitoredPart, Service, ServiceHealth
from gateway.disk.format_marks import check_part
from gateway.pipeline.flow.service import FlowService, Subscription
from gateway.pipeline.flow.streams.stream import Subscriber
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.status.levels import queue_metric_families

_log = logging.getLogger("gateway.services")

T = TypeVar("T")

# stop timeout of one service; after it, the service is abandoned and the others stop normally
STOP_S: Final = 4.0
INSTALLED_START_S: Final = 10.0  # timeout for a third-party service to start or to apply a reload
CLEANUP_S: Final = 1.0  # after a timeout, before a call that ignores its cancellation is closed
_WITH_STATE: Final = frozenset(item.stops for item in STATE_FORMATS.values())


class ServiceKind(msgspec.Struct, frozen=True, kw_only=True):
    """Describes how a service is created and managed.

    Its `start` and `reload` receive the result of `section`.
    """

    name: str  # in log, status and `/healthz`
    # returns the service's part of a configuration, or None if the site does not use it
    section: Callable[[CompiledSite], Any]
    make: Callable[[Ports], Service[Any]]  # imports what only this service needs
    outlives_links: bool = False  # starts before the links and stops after them
    is_vital: bool = False  # the gateway does not start without it
    comes_at_start: bool = False  # a reload neither adds nor removes it
    reads_files: bool = False  # also reloaded when only a referenced file has changed, such as a certificate
    leftovers: tuple[str, ...] = ()  # as `ServiceEntry.leftovers`
    installed_feature: str = ""  # the feature's name, if the service comes from a third-party package

    def section_of(self, compiled: CompiledSite) -> Any:
        """Return the service's section, or the exception raised while getting it.

        In that case the service counts as configured but fails.
        """
        try:
            return self.section(compiled)
        except Exception as error:  # noqa: BLE001 - raised again by `start` or `reload`
            return error


class AttachedService(MonitoredPart):
    """A service and its state."""

    def __init__(self, kind: ServiceKind, ports: Ports) -> None:
        """Create the service. Raises only if it is vital."""
        self.kind: Final = kind
        self.service: Service[Any] | None = None  # None if it cannot be created
        self.is_running = False
        self._error = ""  # why the service is not running, or not with the latest configuration
        # the section in use; not stored for a `FlowService`, which detects changes itself
        self._section: Any = None
        self._is_connected = False  # whether a `FlowService` is connected to the hub
        self._failures: dict[str, str] = {}  # operation name → its last error
        try:
            if kind.name in _WITH_STATE:
                check_part(ports.state, kind.name)
            self.service = kind.make(ports)
        except Exception as error:
            if kind.is_vital:
                raise
            self._error = f"not running: {self._report('could not be created', error)}"
        service: object = self.service
        self._listener: Final = service if isinstance(service, CommandListener) else None

    def outage(self) -> str:
        """Return why the service is not running, or an empty string if it is."""
        if self.is_running:
            return ""
        return f"the service `{self.kind.name}` is {self._error or 'starting or stopping'}"

    # Life cycle

    def connect(self, section: Any) -> Sequence[Subscription]:
        """Return the hub subscriptions that the service needs for this section."""
        service = self.service
        if not isinstance(service, FlowService) or isinstance(section, Exception):
            return ()
        try:
            subscriptions = list(service.connect(section))
            if self.kind.installed_feature:
                subscriptions = [
                    (stream, [_GuardedSubscriber(subscriber, self) for subscriber in subscribers])
                    for stream, subscribers in subscriptions
                ]
        except Exception as error:
            if not self.kind.installed_feature:
                raise
            self._is_connected = False
            self._error = f"not receiving values: {self._report('cannot subscribe to values', error)}"
            return ()
        self._is_connected = True
        return subscriptions

    async def start(self, section: Any) -> None:
        """Start the service. Raises only if it is vital."""
        if self.service is None:
            return
        if self._lacks_values(section):
            self._error = self._error or "not running: it starts with the next configuration change"
            return
        try:
            await self._call(partial(self.service.start, _unless_failed(section)))
        except Exception as error:
            if self.kind.is_vital:
                raise
            self._error = f"not running: {self._report('cannot start', error)}"
        else:
            self._mark_running(section)

    async def release(self, section: Any) -> int:
        """Let a `FlowService` stop the parts that the new section changes, and return their number."""
        try:
            holder: object = self.service
            if isinstance(holder, HoldsDeviceConnections):
                await self._call(holder.close_device_connections)
            if not isinstance(self.service, FlowService) or isinstance(section, Exception):
                return 0
            return await self._call(partial(self.service.release, section))
        except Exception as error:
            if not self.kind.installed_feature:
                raise
            self._report("cannot prepare for its new configuration", error)
            return 0

    def is_outdated(self, section: Any, *, has_new_files: bool) -> bool:
        """Return whether the running service needs a `reload`."""
        return bool(self._error) or section != self._section or (has_new_files and self.kind.reads_files)

    async def reload(self, section: Any) -> bool:
        """Apply a new section, and return False if some of it needs a restart."""
        assert self.service is not None
        if self._lacks_values(section):
            return True
        try:
            is_complete = await self._call(partial(self.service.reload, _unless_failed(section)))
        # the service keeps its old configuration, and the others still reload
        except Exception as error:  # noqa: BLE001
            reason = self._report("failed to apply its new configuration", error)
            self._error = (
                "still running with its previous configuration, because the new one could not be "
                f"applied: {reason}"
            )
            return True
        if is_complete:
            self._mark_running(section)
        return is_complete

    async def stop(self) -> None:
        """Stop the service. The caller has cleared `is_running`."""
        assert self.service is not None
        self._error = ""  # it described the running service
        try:
            await _call_guarded(self.service.stop, STOP_S)
        except Exception as error:  # noqa: BLE001 - the other services must still stop cleanly
            self._report("did not stop cleanly", error)

    def on_command_result(self, command: Command, result: CommandResult) -> None:
        """Pass a command's result on, if the service is a `CommandListener`."""
        listener = self._listener
        if listener is None or not self.is_running:
            return
        if self.kind.installed_feature:
            self.call_guarded("command handler", lambda: listener.on_command_result(command, result), None)
        else:
            listener.on_command_result(command, result)

    def _lacks_values(self, section: Any) -> bool:
        is_usable = not isinstance(section, Exception)
        return is_usable and isinstance(self.service, FlowService) and not self._is_connected

    async def _call(self, call: Callable[[], Awaitable[T]]) -> T:
        return await _call_guarded(call, INSTALLED_START_S if self.kind.installed_feature else None)

    def _mark_running(self, section: Any) -> None:
        self.is_running, self._error = True, ""
        self._section = None if isinstance(self.service, FlowService) else section

    # Implementation of `MonitoredPart`

    def health(self) -> ServiceHealth:
        """Return the service's own health, combined with the errors that the gateway has recorded for it."""
        service = self.service
        if service is None or not self.is_running:
            return ServiceHealth(reasons=(self._error,)) if self._error else HEALTHY
        health = self.call_guarded(
            "health", lambda: self._check_type(service.health(), ServiceHealth), HEALTHY
        )
        if not self._failures and not self._error:
            return health
        failures = [f"{operation} call failed: {reason}" for operation, reason in self._failures.items()]
        errors = [*([self._error] if self._error else []), *failures]
        if health.names_itself:
            errors = [f"{self.kind.name}: {error}" for error in errors]
        return msgspec.structs.replace(health, warnings=(*errors, *health.warnings))

    def components(self) -> Iterable[Component]:
        """Return the components of the service while it runs."""
        if not self.is_running and not self._error:
            return (
                Component(kind=ComponentKind.SERVICE, name=self.kind.name, state=ComponentState.STARTING),
            )
        if self.service is None or not self.is_running:
            return ()
        return self._all("components", self.service.components, Component)

    def status(self) -> object:
        """Return the service's status, or None while it does not run."""
        service = self.service
        if service is None or not self.is_running:
            return None
        # a value that cannot be encoded would break the whole `/v1/status` response
        if self.kind.installed_feature:
            return self.call_guarded(
                "status", lambda: msgspec.to_builtins(service.status(), str_keys=True), None
            )
        return self.call_guarded("status", service.status, None)

    def summary(self) -> str:
        """Return the service's status summary, or "" if it is unavailable."""
        service = self.service
        return (
            ""
            if service is None
            else self.call_guarded("summary", lambda: self._check_type(service.summary(), str), "")
        )

    def levels(self) -> Iterable[QueueLevel]:
        """Return the service's queue depths and limits."""
        return () if self.service is None else self._all("levels", self.service.levels, QueueLevel)

    def metrics(self) -> Iterable[MetricFamily]:
        """Return the service's metric families."""
        return () if self.service is None else self._all("metrics", self.service.metrics, MetricFamily)

    def each_second(self) -> None:
        """Run the service's once-per-second update if the service is running."""
        if self.service is not None and self.is_running:
            self.call_guarded("rates", self.service.each_second, None)

    def frames_of(self, link: str) -> FrameLog | None:
        """Return the frame log of a link if the service is a `FrameSource`, otherwise None."""
        service: object = self.service
        return service.frames_of(link) if isinstance(service, FrameSource) else None

    # Failures

    def call_guarded(self, operation: str, call: Callable[[], T], fallback: T) -> T:
        """Return `call()`, or `fallback` if it raises. The error is a warning until a call succeeds."""
        try:
            result = call()
        except Exception as error:
            if self._is_fatal(error):
                raise
            reason = f"{type(error).__name__}: {error}"
            if self._failures.get(operation) != reason:
                self._failures[operation] = reason
                _log.error("service call failed", extra=self._log_fields(), exc_info=error)
            return fallback
        if self._failures:
            self._failures.pop(operation, None)
        return result

    def _all(self, operation: str, call: Callable[[], Iterable[T]], expected: type[T]) -> tuple[T, ...]:
        return self.call_guarded(
            operation, lambda: tuple([self._check_type(item, expected) for item in call()]), ()
        )

    def _check_type(self, value: T, expected: type[T]) -> T:
        """Return the value.

        Values from third-party packages are validated first, so that they cannot break a response.
        """
        if not self.kind.installed_feature:
            return value
        if not isinstance(value, expected):
            raise TypeError(f"found {type(value).__name__}, expected {expected.__name__}")
        if isinstance(value, MetricFamily):
            check_family(value)
        elif isinstance(value, QueueLevel):
            for family in queue_metric_families([value]):
                check_family(family)
        else:
            msgspec.convert(msgspec.to_builtins(value), expected)
        return value

    def _report(self, failure: str, error: Exception) -> str:
        """Log the error, and return its description."""
        if self._is_fatal(error):
            raise error
        is_known = isinstance(error, GatewayError | OSError)
        reason = str(error) if is_known and str(error) else f"{type(error).__name__}: {error}".rstrip(": ")
        _log.error(
            f"service {failure}",
            extra={**self._log_fields(), "reason": reason},
            exc_info=None if is_known else error,
        )
        return f"feature {self.kind.installed_feature}: {reason}" if self.kind.installed_feature else reason

    def _is_fatal(self, error: Exception) -> bool:
        """Return whether an error must stop the gateway: an `InvariantError`, unless it is from a third-party
        package.
        """
        return isinstance(error, InvariantError) and not self.kind.installed_feature

    def _log_fields(self) -> dict[str, str]:
        feature = self.kind.installed_feature
        return {"service": self.kind.name, **({"feature": feature} if feature else {})}


async def _call_guarded(call: Callable[[], Awaitable[T]], timeout_s: float | None) -> T:
    """Await a call into a service with a timeout, converting every kind of failure to an `Exception`."""

    # A third-party method need not be a coroutine function: it can raise when called, or return a future.
    async def run() -> T:
        return await call()

    deadline = asyncio.timeout(timeout_s)
    final_deadline = asyncio.timeout(None if timeout_s is None else timeout_s + CLEANUP_S)
    try:
        with stray_cancellation_as_error():
            async with final_deadline, deadline:
                return await closed_at(final_deadline, run())
    except TimeoutError as error:
        if not deadline.expired():
            raise
        raise TimeoutError(f"timed out after {timeout_s:g} s") from error
    except SystemExit as error:
        raise RuntimeError(f"it called sys.exit({error.code!r})") from error


class _GuardedSubscriber:
    """Wraps a third-party subscriber so that it can neither raise into the hub nor slow down reading."""

    lag: Final = 0
    is_replaying: Final = False

    def __init__(self, subscriber: Subscriber, service: AttachedService) -> None:
        self._subscriber: Final = subscriber
        self._service: Final = service

    def offer(self, batch: Batch, stream: str) -> None:
        self._service.call_guarded("value handler", lambda: self._subscriber.offer(batch, stream), None)


def _unless_failed(section: Any) -> Any:
    if isinstance(section, Exception):
        raise section
    return section
