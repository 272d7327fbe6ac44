"""Starts and stops the drivers of device links, and keeps unchanged ones running across reloads."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from gateway.aio.environment import current_environment
from gateway.aio.tasks.supervisor import Supervisor
from gateway.aio.transport.error_text import explain
from gateway.config.plugins.packages import describe_missing
from gateway.config.referenced_files import Connection
from gateway.config.site import LinkSpec, Site
from gateway.core.alarms import FaultReportingDriver, ReportedAlarms
from gateway.core.clock import Clock
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.address_doubts import AddressCheckingDriver, AddressDoubt
from gateway.core.contracts.pulses import PulsingDriver
from gateway.core.contracts.resume import ResumingDriver
from gateway.core.contracts.shared_writes import Inhibit, NeighbourWritingDriver
from gateway.core.driver import (
    AdaptingDriver,
    AddDevices,
    CompiledLink,
    ConditionalDriver,
    DeviceDiscoveryDriver,
    DiscoveredTagsCallback,
    DrainingDriver,
    HandingOverDriver,
    InheritingDriver,
    KeepsFiles,
    LinkDriver,
    OnDemandDriver,
    PastValues,
    ReadsHistory,
    ScanRepeater,
    TagDiscoveryDriver,
    TagReader,
    ValueHoldingDriver,
)
from gateway.core.pair.duty import Duty, Output, OutputGate
from gateway.core.pair.shared_state import Confirm, SharingDriver
from gateway.core.point import Layout, Value
from gateway.core.ports import CommandTarget, Sink
from gateway.core.quality import GOOD, STALE, UNCERTAIN, Quality
from gateway.core.snapshot import LatestReading
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import stale_after_ns
from gateway.pipeline.plan.compiled import CompiledSite, Link, fingerprint, has_same_settings
from gateway.pipeline.plan.disabled import DEVICE_DISABLED, DisabledLink
from gateway.runtime.connections.failed_driver import (
    ClosedDriver,
    DisabledDriver,
    FailedDriver,
    StoppedDriver,
)
from gateway.runtime.connections.link_files import move_link_files
from gateway.runtime.connections.link_gap import put_gap
from gateway.runtime.connections.link_monitor import LinkMonitor
from gateway.runtime.connections.resume_positions import PositionStore
from gateway.runtime.pulse_store import StoredPulses

_log = logging.getLogger("gateway.links")

FINISH_COMMANDS_S: Final = 5.0  # how long a reload waits for commands in flight before it closes their links
START_QUEUED_S: Final = 2.5  # the part of that time in which commands that were already accepted may start
DRAIN_S: Final = 10.0  # how long a reload then waits for the values that their devices have queued
_FINISH_POLL_S: Final = 0.01
# How long a link that stops may take to end its pulses. With the default timeouts, that is enough to give up
# a lost request, reconnect and send the end.
_END_PULSES_S: Final = 6.0


class Links(LinkMonitor):
    """Manages the device links of a running gateway, and finds the driver that executes
    a device's commands.
    """

    def __init__(self, compiled: CompiledSite, *, supervisor: Supervisor, clock: Clock, state: Path) -> None:
        """`state` is the gateway's state directory."""
        super().__init__(compiled, clock)
        self._state: Final = state
        self._supervisor: Final = supervisor
        self._history: PastValues | None = None
        self._on_discovered_tags: DiscoveredTagsCallback | None = None
        self._add_devices: AddDevices | None = None
        self._find_reading: Callable[[str, str], LatestReading | None] = _no_reading
        self._find_inhibits: Callable[[str], Sequence[Inhibit]] = lambda _link: ()
        self._confirm: tuple[Confirm, Callable[[], bool]] | None = None
        self._positions: PositionStore | None = None
        self._replaced: list[Link] = []  # stopped by the reload in progress
        self._closing: set[str] = set()  # links that reject new commands because a reload will close them
        self._start_queued_until_ns = 0  # monotonic; applies to `_closing`

    @property
    def running(self) -> Mapping[str, Link]:
        """The running links, by name."""
        return self._running

    @property
    def site(self) -> Site:
        """The active configuration."""
        return self._compiled.site

    def use(self, compiled: CompiledSite) -> None:
        """Set the active configuration."""
        self._compiled = compiled

    def use_gate(self, gate: OutputGate) -> None:
        """Follow the gateway's duty, if it is one of a pair. Called after `find_image_with`."""
        if gate.duty is not Duty.SINGLE:
            from gateway.runtime.connections.paired_links import PairedLinks

            self._paired = PairedLinks(
                self._running,
                gate=gate,
                clock=self._clock,
                site=lambda: self._compiled.site,
                image=self._image,
            )

    def recall_from(self, history: PastValues) -> None:
        """Set the history from which drivers get values recorded before they started.

        Called before `start`.
        """
        self._history = history

    def store_pulses_in(self, pulses: StoredPulses) -> None:
        """Set the store for the ends of pulses. Called before `start`."""
        self._pulses = pulses

    def store_positions_in(self, positions: PositionStore) -> None:
        """Set the store for resume positions. Called before `start`."""
        self._positions = positions

    def resume_positions(self) -> PositionStore:
        """As `Devices.resume_positions`."""
        assert self._positions is not None
        return self._positions

    def report_tags_to(self, take_tags: DiscoveredTagsCallback) -> None:
        """Set the callback that receives the tags that drivers discover. Called before `start`."""
        self._on_discovered_tags = take_tags

    def report_devices_to(self, add_devices: AddDevices) -> None:
        """Set the callback that adds the devices that drivers discover. Called before `start`."""
        self._add_devices = add_devices

    def find_readings_with(self, find: Callable[[str, str], LatestReading | None]) -> None:
        """Set the function with which drivers read the tags of other devices. Called before `start`."""
        self._find_reading = find

    def find_inhibits_with(self, find: Callable[[str], Sequence[Inhibit]]) -> None:
        """Set the function that returns the inhibits of a link. Called before `start`."""
        self._find_inhibits = find

    def time_policies(self) -> dict[Layout, TimePolicy]:
        """Return how the timestamps of each layout that a driver reads are treated."""
        site, policies = self._compiled.site, dict[Layout, TimePolicy]()
        for name, parts in self._compiled.links.items():
            is_current = bool(getattr(parts, "reports_current_values", False))  # `CurrentValueLink`
            has_messages = bool(getattr(parts, "delivers_messages", False))  # `MessageLink`
            sends_backlog_first = any(
                tag.model.sends_backlog_first
                for layout in parts.layouts[:1]  # the tags of a link are of one kind
                if layout.device in site.devices
                for tag in site.devices[layout.device].tags.values()
            )
            by_device, by_gateway = (
                TimePolicy(
                    link=name,
                    uses_gateway_time=choice,
                    is_always_current=is_current,
                    has_messages=has_messages,
                    replays_events=not choice and bool(getattr(parts, "replays_events", False)),
                    sends_backlog_first=sends_backlog_first,
                )
                for choice in (False, True)
            )
            for layout in parts.layouts:
                device = site.devices.get(layout.device)
                choice = (device and device.model.timestamps) or site.links[name].model.timestamps
                policies[layout] = by_gateway if choice == "gateway" else by_device
        return policies

    def find_tags(self) -> None:
        """Ask the drivers that support tag discovery to run it again."""
        for link in self._running.values():
            driver: object = link.driver
            if isinstance(driver, TagDiscoveryDriver):
                driver.find_tags()

    def skip_tags(self, device: str, addresses: frozenset[str]) -> None:
        """Tell a device's driver which of its discovered tags will not be added."""
        driver: object = self.driver_of(device)
        if isinstance(driver, ValueHoldingDriver):
            driver.skip_tags(device, addresses)

    async def move_files(self, successors: Mapping[str, str]) -> None:
        """Give renamed links the files of their earlier names. Called before `start`."""
        running = self._running.keys()
        if renamed := {
            old: new for old, new in successors.items() if old != new and running.isdisjoint((old, new))
        }:
            await asyncio.to_thread(move_link_files, current_environment().filesystem, self._state, renamed)

    def start(self, sink: Sink, alarms: ReportedAlarms | None = None) -> None:
        """Start the links that are not running yet, and update those whose devices changed.

        Their values go to `sink`, and device faults to `alarms`.
        """
        site = self._compiled.site
        for name, parts in self._compiled.links.items():
            if name not in self._running:
                self._start_link(site.links[name], parts, sink, alarms)
            elif self._running[name].parts is not parts:
                self._adapt(self._running[name], parts)
            self._running[name] = self._running.pop(name)  # reinsert to keep the configuration's order
        self._replaced = []

    def _start_link(
        self, spec: LinkSpec, parts: CompiledLink, sink: Sink, alarms: ReportedAlarms | None
    ) -> None:
        stopped = self._compiled.stopped.get(Connection("link", spec.name))

        def create(parts: CompiledLink) -> LinkDriver:
            if stopped is not None:
                return StoppedDriver(parts, stopped.reason, partial(self._put_gap, parts, sink), sink)
            driver = self._create_driver(spec, parts, sink)
            if alarms is not None and isinstance(driver, FaultReportingDriver):
                driver.report_faults_to(alarms)
            if isinstance(driver, ResumingDriver):
                driver.use_positions(self.resume_positions().of_link(spec))
            self._watch_late_scans(spec, parts)
            return driver

        paired = self._paired
        driver: LinkDriver
        if isinstance(parts, DisabledLink):
            paired, driver = None, DisabledDriver(parts)
        else:
            driver = create(parts) if paired is None else ClosedDriver(parts)
        link = self._running[spec.name] = Link(
            spec, fingerprint(self._compiled.site, spec.name), parts, driver, is_stopped=stopped is not None
        )
        run = driver.run if paired is None else paired.add(link, lambda: create(link.parts), sink)
        self._supervisor.spawn(link.task, run)

    def _put_gap(self, parts: CompiledLink, sink: Sink) -> None:
        put_gap(parts, sink, self._image(), self._clock, lambda layout: layout.scan in self.site.scans)

    def _adapt(self, link: Link, parts: CompiledLink) -> None:
        link.parts, link.devices = parts, fingerprint(self._compiled.site, link.spec.name)
        driver: object = link.driver
        if isinstance(driver, ClosedDriver):  # it was closed during the reload
            link.driver = ClosedDriver(parts)
            return
        assert isinstance(driver, AdaptingDriver)  # `stop_changed` has stopped any other
        try:
            driver.adapt(parts)
        # one failing driver must not abort the reload; the traceback is logged
        except Exception:  # noqa: BLE001
            _log.exception("cannot update the driver's devices", extra={"link": link.spec.name})

    def _create_driver(self, spec: LinkSpec, parts: CompiledLink, sink: Sink) -> LinkDriver:
        try:
            driver: object = parts.make_driver(sink=sink, clock=self._clock)
            if isinstance(driver, InheritingDriver):
                for link in self._replaced:
                    has_run = not link.is_stopped and not isinstance(link.parts, DisabledLink)
                    if link.spec.driver == spec.driver and has_run:
                        driver.inherit(link.driver)
        # one failing driver must not stop the others; the traceback is logged
        except Exception as error:  # noqa: BLE001
            _log.exception("cannot create the driver", extra={"link": spec.name, "driver": spec.driver})
            return FailedDriver(spec.model.peer(), f"the driver failed: {type(error).__name__}: {error}")
        if isinstance(driver, LinkDriver):
            if isinstance(driver, KeepsFiles):
                driver.set_state_dir(self._state)
            if self._confirm is not None and isinstance(driver, SharingDriver):
                driver.confirm_with(*self._confirm)
            if isinstance(driver, PulsingDriver) and self._pulses is not None:
                driver.store_pulses_in(self._pulses)
            if isinstance(driver, ReadsHistory) and self._history is not None:
                driver.recall_from(self._history)
            if isinstance(driver, TagDiscoveryDriver) and self._on_discovered_tags is not None:
                driver.report_tags_to(self._on_discovered_tags)
            if isinstance(driver, DeviceDiscoveryDriver) and self._add_devices is not None:
                driver.report_devices_to(self._add_devices)
            if isinstance(driver, NeighbourWritingDriver):
                driver.use_inhibits(partial(self._find_inhibits, spec.name))
            if isinstance(driver, ConditionalDriver):
                driver.find_values_with(self._find_value)
            return driver
        reason = f"the driver ({type(driver).__name__}) {describe_missing(driver, LinkDriver)}"
        _log.error(
            "driver cannot be used", extra={"link": spec.name, "driver": spec.driver, "reason": reason}
        )
        return FailedDriver(spec.model.peer(), reason)

    def _find_value(self, device: str, tag: str) -> tuple[Value, Quality] | None:
        """Return a tag's latest value and quality, marked as stale if too old, or None.

        Implements `FindValue`.
        """
        reading = self._find_reading(device, tag)
        if reading is None:
            return None
        scan = self._compiled.site.scans.get(reading.scan)
        age_ns = self._clock.monotonic_ns() - reading.monotonic_ns
        is_stale = scan is not None and age_ns > stale_after_ns(scan.every_ns)
        return reading.value, reading.quality | (UNCERTAIN | STALE if is_stale else GOOD)

    def _changed(self, compiled: CompiledSite) -> list[Link]:
        return [
            link
            for name, link in self._running.items()
            if compiled.links.get(name) is not link.parts
            and not (
                name in compiled.adapted
                and isinstance(link.driver, AdaptingDriver)
                and not (self._paired and self._paired.must_restart(name, compiled.site))
            )
        ]

    def will_close(self, compiled: CompiledSite, device: str) -> bool:
        """Return whether `stop_changed` will stop the link of a device."""
        link = self._link_of(device)
        return any(link is other for other in self._changed(compiled))

    async def finish_commands(
        self,
        compiled: CompiledSite,
        busy_devices: Callable[[], set[str]],
        finish_switches: Callable[[], Awaitable[None]],
    ) -> None:
        """Wait for the commands in flight on the links that `stop_changed` will stop next.

        Closing a link between the requests of one write would leave a partly written value. These links keep
        polling, but reject new commands from now on. `finish_switches()` waits for the commands that turn
        out to be slow.
        """
        self._closing = {link.spec.name for link in self._changed(compiled)}
        self._start_queued_until_ns = self._clock.monotonic_ns() + round(START_QUEUED_S * 1e9)

        def busy_links() -> set[str]:
            busy = {link.spec.name for link in map(self._link_of, busy_devices()) if link}
            return {name for name in self._closing if name in busy or _is_pulsing(self._running[name].driver)}

        if not busy_links():
            return
        try:
            async with asyncio.timeout(FINISH_COMMANDS_S):
                while busy_links():  # noqa: ASYNC110 - rare and bounded; commands need no extra bookkeeping
                    await asyncio.sleep(_FINISH_POLL_S)
        except TimeoutError:
            await finish_switches()
            for name in sorted(busy_links()):
                _log.warning(
                    "reload closes a link with a command in progress",
                    extra={"link": name, "waited_s": FINISH_COMMANDS_S},
                )
        await asyncio.sleep(_FINISH_POLL_S)  # servers send their responses before they restart

    async def drain(self, compiled: CompiledSite) -> None:
        """Receive the queued values of the links that will stop next."""
        await _drain_all(self._changed(compiled))

    def open_exclusive_links(self) -> list[str]:
        """Return the names of the links that must close before the partner may open them."""
        return [name for name, link in self._paired.exclusive.items() if link.is_open] if self._paired else []

    async def drain_exclusive_links(self) -> None:
        """Receive the queued values of the links that a planned switch will close."""
        await _drain_all(self._running[name] for name in self.open_exclusive_links())

    async def stop_changed(self, compiled: CompiledSite) -> list[Link]:
        """Stop the links that `compiled` removes or changes, and return them."""
        changed = self._replaced = self._changed(compiled)
        try:
            await self._end_pulses(changed)
            for link in changed:
                if implements(link.driver, HandingOverDriver) and has_same_settings(link, compiled.site):
                    link.driver.expect_successor()
                await self._supervisor.stop(link.task)
                del self._running[link.spec.name]
                self._late_scans.pop(link.spec.name, None)
                if self._paired is not None:
                    self._paired.exclusive.pop(link.spec.name, None)
        finally:
            self._closing = set()
        return changed

    async def stop(self, *, timeout_s: float) -> None:
        """Stop all links concurrently."""
        await self._end_pulses(self._running.values())
        stopping = [self._supervisor.stop(link.task, timeout_s=timeout_s) for link in self._running.values()]
        await asyncio.gather(*stopping)
        if self._paired is not None:
            self._paired.exclusive.clear()

    async def _end_pulses(self, links: Iterable[Link]) -> None:
        if self._paired is None or self._paired.gate.allows(Output.WRITE):
            await _end_pulses(links)

    def target_of(self, device: str) -> CommandTarget | None:
        """Return the object that executes a device's commands, or None if its link is not running."""
        link = self._link_of(device)
        if link is None:
            return FailedDriver("", DEVICE_DISABLED) if self._is_disabled(device) else None
        target: CommandTarget = link.driver
        expressions = self._compiled.expressions
        if not (expressions.writes or expressions.conversions):
            return target
        from gateway.pipeline.flow.conversion.scaled_target import ScaledTarget

        return ScaledTarget(target, expressions.writes, expressions.tags, expressions.conversions)

    def offline_reason(self, device: str, *, is_queued: bool = False) -> str:
        """Return why a device cannot be written to at present, or "" if it can.

        A closing link briefly takes queued commands, such as the rest of a recipe, or "off" after "on".
        """
        link = self._link_of(device)
        if link is None:
            return DEVICE_DISABLED if self._is_disabled(device) else "its link is not running"
        may_finish = is_queued and self._clock.monotonic_ns() < self._start_queued_until_ns
        if link.spec.name in self._closing and not may_finish:
            return "a reload is closing its link"
        try:
            return link.driver.offline_reason(device)
        # the command's sender must get a response even if the driver fails
        except Exception as error:  # noqa: BLE001
            return f"its driver failed to report whether it is online: {type(error).__name__}: {error}"

    def read_now(self, device: str) -> str:
        """Request an immediate read of all tags of a device.

        Return "" on success, or the reason why it is not possible.
        """
        link = self._link_of(device)
        if link is None:
            return DEVICE_DISABLED if self._is_disabled(device) else "its link is not running"
        driver: object = link.driver
        if isinstance(driver, ClosedDriver):
            return driver.offline_reason(device)
        if not isinstance(driver, OnDemandDriver):
            return f"{link.spec.driver} devices send unsolicited reports and cannot be read on demand"
        driver.read_now(device)
        return ""

    def scan_again(self, layout: Layout) -> None:
        """Request an extra scan of a layout, if its driver supports that."""
        driver = self.driver_of(layout.device)
        if implements(driver, ScanRepeater) and not self.offline_reason(layout.device):
            driver.scan_again(layout)

    def read_tags(self, device: str, tags: Collection[str]) -> None:
        """Request a read of tags that were written, unless the device is offline or they are not polled."""
        driver = self.driver_of(device)
        if self.offline_reason(device):
            return
        if implements(driver, TagReader):
            driver.read_tags(device, tags)
            return
        readings = (self._find_reading(device, tag) for tag in tags)
        if any(reading is not None and reading.scan in self._compiled.site.scans for reading in readings):
            self.read_now(device)

    def driver_of(self, device: str) -> LinkDriver | None:
        """Return the driver of a device's link, or None if it is not running or the device is disabled."""
        link = self._link_of(device)
        return None if link is None else link.driver

    def driver_of_link(self, link: str) -> LinkDriver | None:
        """Return the driver of a link, or None if it is not running."""
        running_link = self._running.get(link)
        is_closed = running_link is not None and isinstance(running_link.driver, ClosedDriver)
        return None if running_link is None or is_closed else running_link.driver

    def confirm_with(self, confirm: Confirm, is_current: Callable[[], bool]) -> None:
        """As `Devices.confirm_with`."""
        self._confirm = confirm, is_current

    def sharing_drivers(self) -> list[SharingDriver]:
        """As `Devices.sharing_drivers`."""
        return [link.driver for link in self._running.values() if isinstance(link.driver, SharingDriver)]

    def address_doubts(self) -> Iterable[AddressDoubt]:
        """Yield the doubts of all running drivers."""
        for link in self._running.values():
            if isinstance(link.driver, AddressCheckingDriver):
                yield from link.driver.address_doubts()

    def compiled_links(self) -> Iterable[object]:
        """Return the compiled form of each running link."""
        return [link.parts for link in self._running.values()]

    def _link_of(self, device: str) -> Link | None:
        spec = self._compiled.site.devices.get(device)
        return None if spec is None or not spec.is_enabled else self._running.get(spec.link)

    def _is_disabled(self, device: str) -> bool:
        spec = self._compiled.site.devices.get(device)
        return spec is not None and not spec.is_enabled


async def _drain_all(links: Iterable[Link]) -> None:
    await asyncio.gather(
        *[_drain(link.spec.name, link.driver) for link in links if implements(link.driver, DrainingDriver)]
    )


async def _drain(link: str, driver: DrainingDriver) -> None:
    try:
        async with asyncio.timeout(DRAIN_S):
            await driver.drain()
    except Exception as error:  # noqa: BLE001 - one device or driver must not abort the reload
        reason = explain(error) if isinstance(error, OSError) else f"{type(error).__name__}: {error}"
        reason = "timed out" if isinstance(error, TimeoutError) else reason
        _log.warning(
            "reload closes a link whose device may have queued values", extra={"link": link, "reason": reason}
        )


def _is_pulsing(driver: object) -> bool:
    return implements(driver, PulsingDriver) and driver.is_pulsing()


async def _end_pulses(links: Iterable[Link]) -> None:
    drivers = [link.driver for link in links if implements(link.driver, PulsingDriver)]
    with contextlib.suppress(TimeoutError):  # the remaining ends stay stored, and are reported as overdue
        async with asyncio.timeout(_END_PULSES_S):
            await asyncio.gather(*[driver.end_pulses() for driver in drivers])


def _no_reading(_device: str, _tag: str) -> None:
    """Return None. This is the default lookup until readings are available."""
