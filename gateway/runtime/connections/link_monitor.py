"""Derives the status, health and metrics of the running links from their drivers' reports.

Whatever its driver, a link is shown as up only while values can flow.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.config.habits import unusual_settings
from gateway.config.site import LinkSpec, Site
from gateway.core.alarms import ActiveFaults
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.driver import (
    CompiledLink,
    DeviceReport,
    LinkReport,
    LinkState,
    OnDemandDriver,
)
from gateway.core.formatting import first_few, rfc3339
from gateway.core.frames import FrameLog
from gateway.core.health.components import Component, ComponentState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.health.rates import RATE_SAMPLES, Rates, StateTimes
from gateway.core.point import Layout
from gateway.core.quality import BAD, COMM_LOST, DEVICE_FAILURE, INVALID, Quality, is_awaited
from gateway.core.service import MonitoredPart
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import CompiledSite, Link
from gateway.pipeline.status.late_scans import LateScans, watch_late_scans
from gateway.pipeline.status.reports import Reports
from gateway.pipeline.views.source import DeviceStatus, LinkStatus, UnresponsiveLinkStatus
from gateway.runtime.connections.failed_driver import ClosedDriver
from gateway.runtime.connections.link_components import link_component
from gateway.runtime.connections.sleeping_devices import SleepingDevices, without_failures
from gateway.runtime.pulse_store import StoredPulses

if TYPE_CHECKING:
    from gateway.runtime.connections.paired_links import PairedLinks

_log = logging.getLogger("gateway.links")

FEW_LINKS: Final = 20  # more links are sampled only once for each span of their rates, to save CPU time
CLOCKS_SHOWN_MAX: Final = 3  # warnings about device clocks, for each link


class LinkMonitor(MonitoredPart):
    """The reporting side of `Links`, which starts and stops the links."""

    def __init__(self, compiled: CompiledSite, clock: Clock) -> None:
        self._compiled = compiled
        self._clock: Final = clock
        self._pulses: StoredPulses | None = None
        self._image: Callable[[], Image] = partial(Image, ())
        self._clock_warnings: Callable[[], Mapping[str, list[str]]] = lambda: {}
        self._running: dict[str, Link] = {}
        self._paired: PairedLinks | None = None
        self._late_scans: dict[str, LateScans] = {}  # for the links that `max_in_flight` can speed up
        self._reports: Final = Reports()
        self._requests: Final = Rates()  # these three are keyed by link
        self._points: Final = Rates()
        self._busy_ns: Final = Rates()
        self._seconds = 0
        self._are_all_up = False  # at the last call of `components`
        self._times: Final = StateTimes()
        self._sleepers: Final = SleepingDevices()

    def find_image_with(self, image: Callable[[], Image]) -> None:
        """Set the source of the current values. Called before `start`."""
        self._image = image

    def find_clock_warnings_with(self, find: Callable[[], Mapping[str, list[str]]]) -> None:
        """Set the source of the warnings about device clocks, by link."""
        self._clock_warnings = find

    def find_alarms_with(self, find: Callable[[], ActiveFaults | None]) -> None:
        """Set the source of the active alarms, which include those of the previous run."""
        self._sleepers.alarms = find

    def _watch_late_scans(self, spec: LinkSpec, parts: CompiledLink) -> None:
        try:
            if (late_scans := watch_late_scans(parts)) is not None:
                self._late_scans[spec.name] = late_scans
        # one failing driver must not stop the others; the traceback is logged
        except Exception:  # noqa: BLE001
            _log.exception(
                "cannot estimate the link's load", extra={"link": spec.name, "driver": spec.driver}
            )

    def frames_of(self, link: str) -> FrameLog | None:
        """Return the frame log of a link, or None if it has none or is not running."""
        running_link = self._running.get(link)
        return None if running_link is None else running_link.driver.frames

    def each_second(self) -> None:
        """Sample the links' counters to calculate rates and to detect late scans."""
        now_ns = self._clock.monotonic_ns()
        if len(self._running) <= FEW_LINKS or self._seconds % RATE_SAMPLES == 0:
            self._sample_counters(now_ns)
        self._seconds += 1
        for name, exclusive in () if self._paired is None else self._paired.exclusive.items():
            if (link := self._running.get(name)) is not None:
                exclusive.observe_connects(
                    self._reports.convert_report(link.driver, link.spec, now_ns, _connects)
                )

    def _sample_counters(self, now_ns: int) -> None:
        requests, points, busy_ns = dict[str, int](), dict[str, int](), dict[str, int]()
        for name, link in self._running.items():
            sample = partial(self._sample, name, now_ns) if name in self._late_scans else _counts
            counts = self._reports.convert_report(link.driver, link.spec, now_ns, sample)
            requests[name], points[name], busy_ns[name] = counts
        self._requests.sample(now_ns, requests)
        self._points.sample(now_ns, points)
        self._busy_ns.sample(now_ns, busy_ns)

    def _sample(self, name: str, now_ns: int, report: LinkReport) -> tuple[int, int, int]:
        requests, busy_ns = self._requests.per_second(name), self._busy_ns.per_second(name)
        busy_s_per_request = busy_ns / 1e9 / requests if requests else 0.0
        self._late_scans[name].sample(report, now_ns, busy_s_per_request=busy_s_per_request)
        return _counts(report)

    def status(self) -> tuple[LinkStatus, ...]:
        """Return the status of each link."""
        self._times.keep(self._running)
        now_ns, clocks = self._clock.monotonic_ns(), self._clock_warning_texts()
        return tuple(
            [
                self._reports.convert_report(
                    link.driver,
                    link.spec,
                    now_ns,
                    partial(self._link_status, name, link, clocks.get(name, "")),
                )
                for name, link in self._running.items()
            ]
        )

    def components(self) -> Iterator[Component]:
        """Yield one component for each link, and one while a pulse is overdue."""
        if self._pulses is not None:
            yield from self._pulses.components()
        now_ns, clocks = self._clock.monotonic_ns(), self._clock_warning_texts()
        self._are_all_up = True
        for name, link in self._running.items():
            convert = partial(self._component, link, clocks.get(name, ""))
            yield self._reports.convert_report(link.driver, link.spec, now_ns, convert)

    def _component(self, link: Link, clock_warning: str, report: LinkReport) -> Component:
        report = msgspec.structs.replace(report, devices=tuple(report.devices))  # build them only once
        report = self._effective(link, report)
        self._are_all_up &= report.is_up
        lost = lost_devices(report, link.parts.layouts, self._image())
        devices = self._compiled.site.devices
        sleeping = self._sleepers.find(report, devices, lost, self._clock.monotonic_ns())
        component = link_component(
            link.spec.name,
            without_failures(report, sleeping) if sleeping else report,
            task=link.task,
            clock_warning=clock_warning,
            lost=lost,
            bad_tags=_bad_tags(report, link.parts.layouts, self._image()),
        )
        if isinstance(link.driver, ClosedDriver):
            self._sleepers.forget(report, devices)
            return msgspec.structs.replace(component, state=ComponentState.STANDBY, warnings=())
        return msgspec.structs.replace(component, sleeping=sleeping) if sleeping else component

    def _clock_warning_texts(self) -> dict[str, str]:
        return {name: first_few(texts, CLOCKS_SHOWN_MAX) for name, texts in self._clock_warnings().items()}

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the queue depths and limits of all drivers."""
        for link in self._running.values():
            yield from self._reports.levels(link.driver, link.spec)

    def summary(self) -> str:
        """Return a summary of how many links are up. If all were at the last sample, that one counts."""
        if self._are_all_up:
            return f"links {len(self._running)} of {len(self._running)} up"
        now_ns = self._clock.monotonic_ns()
        up = [
            self._reports.convert_report(link.driver, link.spec, now_ns, partial(self._effective, link)).is_up
            for link in self._running.values()
        ]
        return f"links {sum(up)} of {len(up)} up"

    def paused_scans(self) -> MetricFamily:
        """Return the metric that counts each link's scans skipped because of storage backpressure."""
        now_ns = self._clock.monotonic_ns()
        return MetricFamily(
            name="gateway_link_paused_scans_total",
            help="Scans skipped because of storage backpressure.",
            kind="counter",
            samples=tuple(
                [
                    MetricSample(
                        self._reports.convert_report(link.driver, link.spec, now_ns, _paused_scans),
                        (("link", name),),
                    )
                    for name, link in self._running.items()
                ]
            ),
        )

    def _effective(self, link: Link, report: LinkReport) -> LinkReport:
        late_scans = self._late_scans.get(link.spec.name)
        if late_scans is not None and late_scans.advice:
            warning = "; ".join(filter(None, (report.warning, late_scans.advice)))
            report = msgspec.structs.replace(report, warning=warning)
        if (site := self._compiled.site).habits:
            devices = tuple([_with_unusual_settings(device, site) for device in report.devices])
            report = msgspec.structs.replace(report, devices=devices)
        image = self._image()
        layouts = filter(image.has, link.parts.layouts)
        qualities = (image.snapshot(layout).quality for layout in layouts)
        has_messages = getattr(link.parts, "delivers_messages", False)  # see `MessageLink`
        return effective_report(report, qualities, has_messages=has_messages)

    def _link_status(self, name: str, link: Link, clock_warning: str, report: LinkReport) -> LinkStatus:
        report = self._effective(link, report)
        counts, state = (
            report.wire,
            "stopped" if isinstance(link.driver, ClosedDriver) else report.state.value,
        )
        status_type = UnresponsiveLinkStatus if report.is_unresponsive else LinkStatus
        return status_type(
            name=name,
            driver=link.spec.driver,
            peer=report.address,
            state=state,  # type: ignore[arg-type]  # values of `LinkState`
            since=rfc3339(self._times.since_ns(name, state, self._clock.wall_ns())),
            reason=report.reason,
            requests_total=counts.requests,
            requests_per_s=self._requests.per_second(name),
            points_per_s=self._points.per_second(name),
            errors_total=counts.errors,
            timeouts_total=counts.timeouts,
            late_replies_total=counts.late,
            mismatched_replies_total=counts.mismatched,
            check_errors_total=counts.check_errors,
            exceptions_total=dict(counts.refusals),
            utilisation_percent=round(min(100.0, self._busy_ns.per_second(name) / 1e7), 1),
            reconnects_total=max(0, report.connects - 1),
            received_bytes_total=report.bytes_received,
            sent_bytes_total=report.bytes_sent,
            in_flight=counts.in_flight,
            in_flight_limit=counts.in_flight_limit,
            warning="; ".join(filter(None, (report.warning, clock_warning))),
            counters=dict(report.counters),
            devices=(*_devices(report, self._compiled.site, link.driver), *self._disabled(name)),
        )

    def _disabled(self, link: str) -> Iterator[DeviceStatus]:
        site = self._compiled.site
        for spec in site.disabled_devices_of(link) if link in self._compiled.disabled_links else ():
            if spec.name in site.devices:
                yield DeviceStatus(
                    name=spec.name,
                    state="unknown",
                    reason="disabled",
                    discovered_by=spec.pattern,
                    is_waiting=True,
                    is_disabled=True,
                )


def is_up(report: LinkReport) -> bool:
    """Return whether a report's link is up. Used as a callback for `Reports.convert_report`."""
    return report.is_up


def _counts(report: LinkReport) -> tuple[int, int, int]:
    return report.wire.requests, report.points_read, report.wire.busy_ns


def _connects(report: LinkReport) -> int:
    return report.connects


def _paused_scans(report: LinkReport) -> int:
    return report.paused_scans


def _devices(report: LinkReport, site: Site, driver: object) -> tuple[DeviceStatus, ...]:
    specs = site.devices
    only_listens = report.is_passive and report.is_up and not isinstance(driver, OnDemandDriver)
    may_wait = only_listens or (report.is_slow and report.is_up)
    return tuple(
        DeviceStatus(
            name=device.name,
            state=device.state,
            reason=device.reason,
            scans_total=device.scans,
            failures_total=device.failures,
            overruns_total=device.overruns,
            identity=dict(device.identity),
            discovered_by=specs[device.name].pattern if device.name in specs else "",
            is_waiting=may_wait and device.state == "unknown",
        )
        for device in report.devices
    )


def _with_unusual_settings(device: DeviceReport, site: Site) -> DeviceReport:
    """Return a device's report. The reason of a failing device also names its unusual settings."""
    spec = site.devices.get(device.name)
    if spec is None or device.state not in {"degraded", "demoted"}:
        return device
    reason = "; ".join(filter(None, (device.reason, unusual_settings(site, spec))))
    return msgspec.structs.replace(device, reason=reason)


def effective_report(
    report: LinkReport, qualities: Iterable[Quality | tuple[Quality, ...]], *, has_messages: bool = False
) -> LinkReport:
    """Return the report, with another state and a reason if the connection is open but delivers nothing.

    `qualities` has the current quality of each of the link's layouts. It is read only if no device is `ok`.
    A passive link stays up while it waits for a device; its driver decides when the device is overdue.
    An invalid value shows that a device delivers data. So does a failure that it reports in a message.
    """
    if not report.is_up or not report.devices:
        return report
    devices = []
    for device in report.devices:
        if device.state == "ok" or (report.is_passive and device.state == "unknown"):
            return report
        devices.append(device)
    if all(device.state == "demoted" for device in devices):
        return _with_state(
            report, LinkState.DOWN, "connected, but no device is responding", devices[0].reason
        )
    is_lost, delivered = False, INVALID | DEVICE_FAILURE if has_messages else INVALID
    for quality in qualities:
        for bits in set(quality) if isinstance(quality, tuple) else (quality,):
            if not bits & BAD or bits & delivered:
                return report
            is_lost = is_lost or bool(bits & COMM_LOST)
    if all(device.reason for device in devices):
        return _with_state(report, LinkState.DOWN, "connected, but no tag has a value", devices[0].reason)
    if is_lost:
        return _with_state(report, LinkState.CONNECTING, "connected, waiting for the first value")
    return report  # nothing has been read yet, or the tags are only written


def lost_devices(report: LinkReport, layouts: Iterable[Layout], image: Image) -> set[str]:
    """Return the degraded devices whose requests have failed, and of which no tag could be read."""
    lost = {device.name for device in report.devices if device.state == "degraded" and device.failures}
    for layout in layouts if lost else ():
        if layout.device in lost and image.has(layout):
            quality = image.snapshot(layout).quality
            qualities = (quality,) if isinstance(quality, int) else quality
            if not all(bits & COMM_LOST or is_awaited(bits) for bits in qualities):
                lost.remove(layout.device)
    return lost


def _bad_tags(report: LinkReport, layouts: Iterable[Layout], image: Image) -> Iterator[str]:
    """Yield the names of the bad tags of the degraded devices, except those that are merely not read yet."""
    degraded = {device.name for device in report.devices if device.state == "degraded"}
    for layout in layouts if degraded else ():
        if layout.device in degraded and image.has(layout):
            quality = image.snapshot(layout).quality
            qualities = (quality,) * len(layout) if isinstance(quality, int) else quality
            for tag, column in layout.index.items():
                if qualities[column] & (BAD | COMM_LOST) == BAD and not is_awaited(qualities[column]):
                    yield f"{layout.device}/{tag}"


def _with_state(report: LinkReport, state: LinkState, *reasons: str) -> LinkReport:
    return msgspec.structs.replace(
        report, state=state, reason=": ".join(filter(None, reasons)), is_unresponsive=True
    )
