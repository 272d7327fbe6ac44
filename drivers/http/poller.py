"""The driver of a link with `url`: polls each device at its scan rate."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

import msgspec

from drivers.http.fetching import Fetcher
from drivers.http.link_plan import DevicePlan, LinkPlan
from drivers.http.read_only import ReadOnlyDriver
from gateway.aio.link_log import LinkLog
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Traffic
from gateway.core import quality as q
from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.driver import LinkReport, LinkState
from gateway.core.errors import AccessRejectedError, LinkError
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.kit.device_health import DeviceHealth
from gateway.kit.messages.payloads import PayloadError
from gateway.kit.messages.reader import AGE_UNKNOWN
from gateway.kit.messages.values import MISSING
from gateway.kit.polling import Polling, Reading


class Poller(ReadOnlyDriver):
    """The `LinkDriver` for a polled server. The link is up while any of its targets delivers data."""

    def __init__(self, parts: LinkPlan, *, sink: Sink, clock: Clock) -> None:
        super().__init__()
        self.address: Final = parts.model.peer()
        self.reason_down = "no response yet"
        self.fetcher: Final = Fetcher(parts.model, parts.credentials, clock=clock)
        self._parts: Final = parts
        self._clock: Final = clock
        self._log: Final = LinkLog(parts.link.name, self.address)
        self._readers: Final = {layout: parts.create_reader(layout, 0) for layout in parts.layouts}
        self._records: Final[dict[str, dict[str, list[Any]]]] = {}  # by working target, then by device
        self._has_failed = False
        self._interrupted: Final[set[str]] = set()  # targets that worked, and then failed
        self._devices: Final[dict[str, list[str]]] = {}  # by target
        for name, plan in parts.devices.items():
            self._devices.setdefault(plan.target, []).append(name)
        devices = {
            name: DeviceHealth(name, demote=plan.spec.model.demote) for name, plan in parts.devices.items()
        }
        lines = dict.fromkeys(devices, self.fetcher.line)
        self._polling: Final = Polling(
            parts.periods_ns, self._read, sink=sink, clock=clock, devices=devices, lines=lambda: lines
        )
        self.read_now = self._polling.read_now

    async def run(self) -> None:
        """Poll until cancelled."""
        try:
            await self._polling.run()
        finally:
            await self.fetcher.close()

    @property
    def state(self) -> LinkState:
        """The link's state. Without tags there is nothing to request, and so no fault."""
        if self._records or not self._readers:
            return LinkState.UP
        return LinkState.DOWN if self._has_failed else LinkState.CONNECTING

    @property
    def traffic(self) -> Traffic:
        """The totals of all connections."""
        total = Traffic()
        for client in self.fetcher.clients:
            total.connects += client.traffic.connects
            total.bytes_received += client.traffic.bytes_received
            total.bytes_sent += client.traffic.bytes_sent
        return total

    def report(self, now_ns: int) -> LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's current status."""
        report = self._polling.report(self, self.fetcher.counts())
        return (
            report if self._readers else msgspec.structs.replace(report, warning="no tags: nothing is polled")
        )

    def levels(self) -> tuple[QueueLevel, ...]:
        """Return no levels: nothing grows with traffic."""
        return ()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        health = self._polling.devices[device]
        return self.reason_down if self.state is LinkState.DOWN or health.is_demoted else ""

    async def _read(self, layout: Layout) -> Reading:
        plan = self._parts.devices[layout.device]
        try:
            self._accept(plan.target, await self.fetcher.get(plan.target, plan.selector.decoder))
        except (LinkError, TimeoutError) as error:
            self.reason_down, self._has_failed = explain(error), True
            if self._records.pop(plan.target, None) is not None:
                self._on_interruption(plan.target)
            if not self._records:
                self._log.down(self.reason_down)
            error_type = AccessRejectedError if isinstance(error, AccessRejectedError) else LinkError
            raise error_type(self.reason_down) from None
        self._log.up()
        self._polling.link_up()  # also if the loss came during this request, whose values are then ignored
        if plan.target in self._interrupted:
            self._interrupted.remove(plan.target)
            self._scan_now([plan.target])
        return self._reading(plan, layout, self._records[plan.target].get(layout.device, []))

    def _on_interruption(self, target: str) -> None:
        """Find out which other devices a new failure affects, without waiting for their scans."""
        if not self._records:
            self._polling.link_lost(self.reason_down)
            return
        self._interrupted.add(target)
        # Other targets show whether the whole server is silent. The more fail, the more are tried.
        self._scan_now([target, *islice(self._records, self.fetcher.unanswered)])

    def _scan_now(self, targets: list[str]) -> None:
        for target in targets:
            for device in self._devices[target]:
                self._polling.read_now(device)

    def _accept(self, target: str, body: bytes) -> None:
        """Assign the records of a response to the devices, once for all that shared the request."""
        if target in self._records and self.bodies[target][0] is body:
            return
        self.bodies[target] = body, self._clock.monotonic_ns()
        by_device: dict[str, list[Any]] = {}
        try:
            for record, names, _ in self._parts.routers[target].route(body):
                for name in names:
                    by_device.setdefault(name, []).append(record)
        except PayloadError as error:
            raise AccessRejectedError(f"GET {target.partition('?')[0]}: {error}") from None
        self._records[target] = by_device

    def _reading(self, plan: DevicePlan, layout: Layout, records: list[Any]) -> Reading:
        nothing = (None,) * len(layout)
        if len(records) != 1:
            reason = f"found {len(records)} records for this device, expected 1: check `records` and `where`"
            quality = q.BAD | q.CONFIG_FAULT if records else MISSING.quality
            return Reading(values=nothing, quality=quality, reason=reason)
        reader, wall_ns, now_ns = self._readers[layout], self._clock.wall_ns(), self._clock.monotonic_ns()
        # A response is the device's whole state, so a field that it lacks must not keep its last value.
        reader.lose(received_ns=wall_ns, monotonic_ns=now_ns, quality=MISSING.quality)
        batches = reader.read_decoded(records[0], received_ns=wall_ns, monotonic_ns=now_ns)
        if not batches:
            return Reading(values=nothing, quality=MISSING.quality, reason="the response has no tag's field")
        batch = batches[0]
        qualities = batch.quality_column()
        reasons = reader.problems
        if not reasons and MISSING.quality in qualities:
            tag = layout.points[qualities.index(MISSING.quality)].tag
            reasons = [f"{tag}: the response has no field {plan.spec.tags[tag].model.address()}"]
        elif AGE_UNKNOWN in qualities:
            reasons = [*reasons, "the time in the response is older than `stale_after`"]
        return Reading(
            values=batch.values, quality=batch.quality, source_time_ns=batch.source_time_ns,
            reason="; ".join(reasons[:3]),
        )  # fmt: skip
