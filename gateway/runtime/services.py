"""The services of a running gateway: started, reloaded and stopped in the order of their list.

One that fails is named with its reason in log, status and `/healthz`; the others run, and so does what it was
before a reload.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol, TypeVar

import msgspec

from gateway.api.answers import Answering, Pending, Response, StatusPage
from gateway.api.ports import Ports
from gateway.core.abilities import implements
from gateway.core.bounded import Level
from gateway.core.command import Command, CommandResult
from gateway.core.components import Component, ComponentKind, ComponentState
from gateway.core.errors import GatewayError, InvariantError
from gateway.core.frames import FrameLog, FrameSource
from gateway.core.metrics import Family
from gateway.core.ports import CommandListener, Leading
from gateway.core.service import HEALTHY, Part, Service, ServiceHealth
from gateway.pipeline.flow.service import FlowService, Subscription
from gateway.pipeline.plan.compiled import Compiled

_log = logging.getLogger("gateway.services")

T = TypeVar("T")

STOP_S: Final = 4.0  # for one service to end: it is left as it is then, and the others end in order


class ServiceKind(msgspec.Struct, frozen=True, kw_only=True):
    """How one service attaches. The service takes what `section` finds."""

    name: str  # in log, status and `/healthz`
    section: Callable[[Compiled], Any]  # its part of a configuration; None: a site without this service
    make: Callable[[Ports], Service[Any]]  # imports what only this service needs
    outlives_links: bool = False  # starts before devices are read, and stops when no more values come
    is_vital: bool = False  # the gateway does not start without it
    comes_at_start: bool = False  # a reload neither adds nor removes it
    reads_files: bool = False  # it is also reloaded when only a file has changed, such as a certificate


class _Attached(Part):
    """A service and how it is."""

    def __init__(self, kind: ServiceKind, service: Service[Any] | None, fault: str = "") -> None:
        self.kind: Final = kind
        self.service: Final = service  # None where it cannot be made
        offered: object = service
        self.listener: Final = offered if isinstance(offered, CommandListener) else None
        self.section: Any = None  # that it runs with; not kept where the service itself sees what is new
        self.is_running = False
        self.is_connected = False  # a `FlowService` to the hub
        self.fault = fault  # why it does not run, or not with the newest configuration
        self._silence: dict[str, str] = {}  # by what it was asked: why it does not say

    def health(self) -> ServiceHealth:
        """What it says of itself, and what the gateway knows."""
        if self.service is None or not self.is_running:
            return ServiceHealth(reasons=(self.fault,)) if self.fault else HEALTHY
        said = self._ask("health", self.service.health, HEALTHY)
        silence = [f"does not tell its {asked}: {why}" for asked, why in self._silence.items()]
        faults = [*([self.fault] if self.fault else []), *silence]
        if said.names_itself:
            faults = [f"{self.kind.name}: {fault}" for fault in faults]
        return msgspec.structs.replace(said, warnings=(*faults, *said.warnings))

    def components(self) -> Iterable[Component]:
        """Return the components of the service while it runs."""
        service = self.service
        if not self.is_running and not self.fault:
            return (
                Component(kind=ComponentKind.SERVICE, name=self.kind.name, state=ComponentState.STARTING),
            )
        if service is None or not self.is_running or not hasattr(service, "components"):
            return ()
        return self._ask("components", lambda: tuple(service.components()), ())

    def status(self) -> object:
        """None while it does not run."""
        if self.service is None or not self.is_running:
            return None
        return self._ask("status", self.service.status, None)

    def summary(self) -> str:
        """As its own."""
        return "" if self.service is None else self._ask("summary", self.service.summary, "")

    def levels(self) -> Iterable[Level]:
        """As its own."""
        service = self.service
        return () if service is None else self._ask("levels", lambda: tuple(service.levels()), ())

    def metrics(self) -> Iterable[Family]:
        """As its own."""
        service = self.service
        return () if service is None else self._ask("metrics", lambda: tuple(service.metrics()), ())

    def each_second(self) -> None:
        """While it runs."""
        if self.service is not None and self.is_running:
            self._ask("rates", self.service.each_second, None)

    def frames_of(self, link: str) -> FrameLog | None:
        """As `FrameSource.frames_of`."""
        service: object = self.service
        return service.frames_of(link) if isinstance(service, FrameSource) else None

    def _ask(self, what: str, ask: Callable[[], T], otherwise: T) -> T:
        """What it says; where it fails to, the others are still shown."""
        try:
            found = ask()
        except InvariantError:
            raise
        except Exception as error:  # noqa: BLE001 - it is logged whole
            why = f"{type(error).__name__}: {error}"
            if self._silence.get(what) != why:
                self._silence[what] = why
                _log.error(
                    "a service fails to tell of itself", extra={"service": self.kind.name}, exc_info=error
                )
            return otherwise
        if self._silence:
            self._silence.pop(what, None)
        return found


class Services:
    """All that are configured."""

    def __init__(self, kinds: Sequence[ServiceKind], ports: Callable[[], Ports]) -> None:
        """`ports` is first called by `make`, so that the gateway's parts can be built with this object."""
        self._kinds: Final = kinds
        self._ports: Final = ports
        self._attached: dict[str, _Attached] = {}  # in the order of the list
        self._by_interface: dict[tuple[object, bool], tuple[Any, ...]] = {}  # the cache of `find`

    @property
    def parts(self) -> Mapping[str, Part]:
        """For the status: each with what is wrong with it, also where it could not be made."""
        return self._attached

    def running(self) -> Iterator[Service[Any]]:
        """Those that do their work."""
        return (one.service for one in self._attached.values() if one.service is not None and one.is_running)

    def find(self, interface: Callable[..., T], *, running_only: bool = True) -> Sequence[T]:
        """As `Ports.services`."""
        matches = self._by_interface.get((interface, running_only))
        if matches is None:
            matches = self._by_interface[interface, running_only] = tuple(
                attached.service
                for attached in self._attached.values()
                if (attached.is_running or not running_only) and _offers(attached.service, interface)
            )
        return matches

    def named(self, name: str) -> Service[Any] | None:
        """Return the service of this name."""
        attached = self._attached.get(name)
        return None if attached is None else attached.service

    def status_of(self, name: str) -> object:
        """Return the status of a service, or None if the site does not have it."""
        part = self._attached.get(name)
        return None if part is None else part.status()

    # Life

    def make(self, compiled: Compiled, *, is_start: bool = False) -> None:
        """Make those that are configured and not there yet. None is started."""
        attached: dict[str, _Attached] = {}
        for kind in self._kinds:
            known = self._attached.get(kind.name)
            is_wanted = kind.section(compiled) is not None and (is_start or not kind.comes_at_start)
            if known is not None and known.service is not None:
                attached[kind.name] = known
            elif is_wanted:
                attached[kind.name] = self._made(kind)
        self._attached = attached
        self._by_interface.clear()

    def _made(self, kind: ServiceKind) -> _Attached:
        try:
            return _Attached(kind, kind.make(self._ports()))
        except Exception as error:
            if kind.is_vital:
                raise
            return _Attached(kind, None, f"does not run: {_told(kind.name, 'cannot be made', error)}")

    def connect(self, compiled: Compiled) -> list[Subscription]:
        """What the hub has to tell them from now on."""
        found: list[Subscription] = []
        for one in self._attached.values():
            section = one.kind.section(compiled)
            if isinstance(one.service, FlowService) and section is not None:
                found += one.service.connect(section)
                one.is_connected = True
        return found

    async def start(self, compiled: Compiled, *, outlives_links: bool) -> None:
        """Start one part of them, in order. Raises only where a vital one cannot."""
        for one in list(self._attached.values()):
            if one.kind.outlives_links is outlives_links and not one.is_running:
                await self._start(one, one.kind.section(compiled))

    async def release(self, compiled: Compiled) -> Mapping[str, int]:
        """A new configuration comes: have them end what it changes, and stop those that it has not.

        By name, how many parts were ended.
        """
        ended: dict[str, int] = {}
        for name, one in list(self._attached.items()):
            section = one.kind.section(compiled)
            if section is None and not one.kind.comes_at_start:
                del self._attached[name]
                self._by_interface.clear()
                await self._stop(one)
            elif isinstance(one.service, FlowService) and section is not None:
                ended[name] = await one.service.release(section)
        return ended

    async def reload(self, compiled: Compiled, *, has_new_files: bool = False) -> list[str]:
        """Apply what is new to each service. Return the names of those that need a restart for it."""
        later = [
            kind.name
            for kind in self._kinds
            if kind.comes_at_start and (kind.section(compiled) is None) is (kind.name in self._attached)
        ]
        for name, one in list(self._attached.items()):
            section = one.kind.section(compiled)
            if section is None:
                continue
            if not one.is_running:
                await self._start(one, section)
            elif one.fault or section != one.section or (has_new_files and one.kind.reads_files):
                if not await self._reload(one, section):
                    later.append(name)
                await asyncio.sleep(0)  # others have their turn: with many tags this takes a while
        return later

    async def start_failed(self, compiled: Compiled) -> None:
        """Try again what did not start: somebody may have mended what was in its way."""
        self.make(compiled)
        for one in list(self._attached.values()):
            if not one.is_running:
                await self._start(one, one.kind.section(compiled))

    async def stop(self, *, outlives_links: bool) -> None:
        """Stop one part of them: those that work on devices at once, the others in turn, the last first."""
        stopping = [one for one in self._attached.values() if one.kind.outlives_links is outlives_links]
        if outlives_links:
            for one in reversed(stopping):
                await self._stop(one)
        else:
            await asyncio.gather(*[self._stop(one) for one in stopping])

    async def _start(self, one: _Attached, section: Any) -> None:
        if one.service is None:
            return
        if isinstance(one.service, FlowService) and not one.is_connected:
            one.fault = "does not run: it is told of values from the next new configuration on"
            return
        try:
            await one.service.start(section)
        except Exception as error:
            if one.kind.is_vital:
                raise
            one.fault = f"does not run: {_told(one.kind.name, 'cannot start', error)}"
        else:
            self._has(one, section)

    async def _reload(self, one: _Attached, section: Any) -> bool:
        assert one.service is not None
        try:
            is_whole = await one.service.reload(section)
        except Exception as error:  # noqa: BLE001 - the service goes on as it was, and the others take over theirs
            why = _told(one.kind.name, "does not take over its new configuration", error)
            one.fault = f"goes on as before, its new configuration is not taken over: {why}"
            return True
        if is_whole:
            self._has(one, section)
        return is_whole

    def _has(self, one: _Attached, section: Any) -> None:
        one.is_running, one.fault = True, ""
        self._by_interface.clear()
        one.section = None if isinstance(one.service, FlowService) else section

    async def _stop(self, one: _Attached) -> None:
        if one.service is None or not one.is_running:
            return
        one.is_running = False
        self._by_interface.clear()
        try:
            async with asyncio.timeout(STOP_S):
                await one.service.stop()
        except Exception as error:  # noqa: BLE001 - the others are to end in order all the same
            _told(one.kind.name, "does not end in order", error)

    # What they offer each other

    async def leads(self) -> bool:
        """Whether this gateway carries out what only one of several may: so says its cluster."""
        return any([await service.leads() for service in self.find(Leading)])

    def url(self) -> str:
        """Where people see the status; empty where nowhere."""
        return next((one.url for one in self.running() if isinstance(one, StatusPage)), "")

    def commanded(self, command: Command, result: CommandResult) -> None:
        """Tell those who want to know what became of a command, whoever gave it."""
        for one in self._attached.values():
            if one.listener is not None and one.is_running:
                one.listener.commanded(command, result)

    def answer(self, method: bytes, path: str, query: str, who: str) -> Response | Pending | None:
        """The answer of the one whose request it is; None where it is nobody's."""
        for one in self.running():
            if implements(one, Answering):
                for prefix, handle in one.handlers().items():
                    if path.startswith(prefix):
                        return handle(method, path, query, who)
        return None


def _offers(service: object, interface: Any) -> bool:
    if service is not None and Protocol in interface.__bases__:
        return implements(service, interface)
    return service is not None and isinstance(service, interface)


def _told(name: str, what: str, error: Exception) -> str:
    """Log it, and say why. What cannot be is not to be lived with."""
    if isinstance(error, InvariantError):
        raise error
    is_known = isinstance(error, GatewayError | OSError)
    why = str(error) if is_known and str(error) else f"{type(error).__name__}: {error}".rstrip(": ")
    _log.error(
        f"a service {what}", extra={"service": name, "reason": why}, exc_info=None if is_known else error
    )
    return why
