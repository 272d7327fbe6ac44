"""The driver of an M-Bus link: reads each meter at its scan rates, and discovers its tags."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, cast

import msgspec

from drivers.mbus.bus import Bus, make_opener
from drivers.mbus.link_plan import LinkPlan
from drivers.mbus.models import MbusDevice
from drivers.mbus.readout import Readout
from drivers.mbus.wire.telegram import INVALID, TelegramError
from gateway.kit import driver as kit
from gateway.kit.driver import quality

# Limit (M-Bus): Readouts of a meter in quick succession, by Read now, retries and reconnections.
# Beyond: Further ones wait, so that a meter is read at most a quarter more often than its scans require.
BURST_MAX: Final = 10
_ALLOWANCE: Final = 1.25
_FAILURES_MAX: Final = 3  # of successive readouts; then a new connection may revive a converter
_UNDISCOVERED_PERIOD_NS: Final = 3600 * 10**9


class _Meter:
    """The state of one device."""

    def __init__(self, spec: kit.DeviceSpec, periods_ns: list[int], health: kit.DeviceHealth) -> None:
        self.spec: Final = spec
        self.model: Final = cast("MbusDevice", spec.model)
        self.health: Final = health
        self.has_tags: Final = bool(periods_ns)
        self.last: Readout | None = None  # if it has `match`
        self.reported = spec.found_at  # the records that need no discovery
        rate = sum(1 / max(1, period_ns) for period_ns in periods_ns or [_UNDISCOVERED_PERIOD_NS])
        self._cost_ns: Final = int(1 / (rate * _ALLOWANCE))
        self._spent_until_ns = 0

    def wait_ns(self, now_ns: int) -> int:
        """Return how long the next readout must wait to spare the battery."""
        return max(0, self._spent_until_ns - (BURST_MAX - 1) * self._cost_ns - now_ns)

    def count_readout(self, now_ns: int) -> None:
        """Charge a readout, even a failed one: the meter may have responded."""
        self._spent_until_ns = max(self._spent_until_ns, now_ns) + self._cost_ns

    def matching_names(self) -> list[str]:
        """Return the records of the last readout that `match` selects."""
        return [] if self.last is None else list(filter(self.model.matches, self.last.standard_names()))


class MbusDriver:
    """The `LinkDriver` of one bus."""

    def __init__(self, parts: LinkPlan, *, sink: kit.Sink, clock: kit.Clock) -> None:
        link, name = parts.model, parts.link.name
        self.bus: Final = Bus(link, clock, self._on_open)
        self.frames: Final = self.bus.frames
        self.line: Final = kit.LineQueue("the bus", clock)
        self._parts: Final = parts
        self._clock: Final = clock
        self._endpoint: Final = kit.Endpoint(
            name, make_opener(link, clock), clock=clock, backoff=kit.backoff_of(link.reconnect)
        )
        self.bus.flush = self._endpoint.flush
        periods_ns: dict[str, list[int]] = {device: [] for device in parts.devices}
        for layout, period_ns in parts.periods_ns.items():
            periods_ns[layout.device].append(period_ns)
        healths = {
            name: kit.DeviceHealth(name, demote=spec.model.demote, has_battery=True)
            for name, spec in parts.devices.items()
        }
        meters = [_Meter(spec, periods_ns[device], healths[device]) for device, spec in parts.devices.items()]
        self._meters: Final = {
            meter.spec.name: meter for meter in meters if meter.has_tags or meter.model.match
        }
        lines = dict.fromkeys(parts.devices, self.line)
        self._polling: Final = kit.Polling(
            parts.periods_ns, self._scan, sink=sink, clock=clock, devices=healths, lines=lambda: lines,
            limits={layout: kit.limits_of(parts.devices[layout.device], layout) for layout in parts.layouts},
        )  # fmt: skip
        self.read_now = self._polling.read_now
        self._lost_reason = ""
        self._failures_in_row = 0
        self._has_tried: Final = asyncio.Event()
        self._sparing: Final[set[str]] = set()  # the meters whose readout waits
        self._take_tags: kit.DiscoveredTagsCallback = lambda _device, _tags: None
        self._unreported: Final[set[str]] = set()  # the meters whose tags must be passed on
        self._has_news: Final = asyncio.Event()

    @property
    def is_using_bus(self) -> bool:
        """Whether the link opens its connection. Without meters, it leaves the bus to a scan."""
        return bool(self._meters)

    async def run(self) -> None:
        """Poll until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._report_tags())
            if self.is_using_bus:
                tasks.create_task(self._endpoint.keep_connected(self.bus, unreachable=self._on_lost))
                await self._has_tried.wait()
            for meter in self._meters.values():
                if not meter.has_tags:
                    tasks.create_task(self._discover(meter))
            await self._polling.run()

    def _on_open(self) -> None:
        self._lost_reason = ""
        self._has_tried.set()
        self._polling.link_up()

    def _on_lost(self, reason: str) -> None:
        """Lose the link. A closed connection alone does not: the readings hold if it can be reopened."""
        self._lost_reason = reason
        self._has_tried.set()
        self._polling.link_lost(reason)

    def _on_failure(self) -> None:
        self._failures_in_row += 1
        if not self.bus.opened.is_set():
            self._on_lost(self._endpoint.reason_down)
        elif self._parts.model.host and self._failures_in_row >= min(_FAILURES_MAX, len(self._meters)):
            self._failures_in_row = 0
            self._endpoint.drop("no meter responds")

    async def _read(self, meter: _Meter) -> Readout:
        """Read a meter as soon as its battery and the bus allow. Raises as `Bus.read_meter`."""
        if wait_ns := meter.wait_ns(self._clock.monotonic_ns()):
            self._sparing.add(meter.spec.name)
            try:
                await asyncio.sleep(wait_ns / 1e9)
            finally:
                self._sparing.discard(meter.spec.name)
        async with self.line:
            if self._lost_reason:
                raise kit.LinkError(self._lost_reason)
            meter.count_readout(self._clock.monotonic_ns())
            try:
                readout = await self.bus.read_meter(meter.model.number, meter.model.address)
            except kit.LinkError:
                self._on_failure()
                raise
        self._failures_in_row = 0
        header = readout.header
        identity = {"vendor": header.manufacturer, "product": readout.medium, "serial": header.number}
        meter.health.identity = {key: text for key, text in identity.items() if text}
        if meter.model.match:
            meter.last = readout
            # Records that come and go must not cause a reload each time.
            if not meter.reported.issuperset(meter.matching_names()):
                self._unreported.add(meter.spec.name)
            if self._unreported:
                self._has_news.set()
        return readout

    async def _scan(self, layout: kit.Layout) -> kit.Reading:
        meter, tags = self._meters[layout.device], self._parts.tags[layout]
        try:
            readout = await self._read(meter)
        except TelegramError as error:
            self.bus.counts["errors"] += 1
            return kit.Reading(values=(None,) * len(tags), quality=error.quality, reason=str(error))
        ignore_errors, age_ns = meter.model.ignore_errors, readout.age_ns()
        records = [readout.value(tag.at, ignore_errors=ignore_errors) for tag in tags]
        problems = (
            f"{record.name}: {record.reason}"
            for tag, record in zip(tags, records, strict=True)
            if quality.is_bad(record.quality)
            and not (record.quality == INVALID and tag.may_be_unimplemented())
        )
        return kit.Reading(
            values=tuple([record.value for record in records]),
            quality=tuple([record.quality for record in records]),
            source_time_ns=self._clock.wall_ns() - age_ns if age_ns else None,
            reason=("" if ignore_errors else readout.error) or next(problems, readout.warning),
        )

    # Discovery

    def report_tags_to(self, take_tags: kit.DiscoveredTagsCallback) -> None:
        """Set the callback for discovered tags. Implements `TagDiscoveryDriver`."""
        self._take_tags = take_tags

    def find_tags(self) -> None:
        """Report the tags of each meter again, from its last readout or else its next one."""
        self._unreported.update(name for name, meter in self._meters.items() if meter.model.match)
        self._has_news.set()

    async def _discover(self, meter: _Meter) -> None:
        """Read a meter that has no tags yet, until it responds."""
        health, backoff = meter.health, kit.Backoff(first_s=30, limit_s=_UNDISCOVERED_PERIOD_NS / 1e9)
        while meter.last is None:
            await self.bus.opened.wait()
            try:
                await self._read(meter)
            except (kit.LinkError, TelegramError) as error:
                health.record_failure(str(error), self._clock.monotonic_ns())
                await asyncio.sleep(backoff.wait_s())
        health.record_response()
        health.reason = "" if meter.matching_names() else "`match` selects none of the meter's records"

    async def _report_tags(self) -> None:
        while True:
            await self._has_news.wait()
            # New tags restart the link, so they wait for the readouts that are due, and cause one reload.
            async with self.line:
                self._has_news.clear()
                for name, meter in self._meters.items():
                    if name in self._unreported and meter.last is not None:
                        self._unreported.remove(name)
                        tags = meter.last.tags(meter.matching_names())
                        meter.reported |= frozenset(tags)
                        self._take_tags(name, list(tags.items()))

    # Status

    def report(self, now_ns: int) -> kit.LinkReport:  # noqa: ARG002 - required by the interface
        """Return the link's status."""
        counts = self.bus.counts
        wire = kit.WireCounts(
            requests=counts["requests"], errors=counts["errors"], timeouts=counts["timeouts"],
            mismatched=counts["mismatched"], check_errors=counts["check_errors"],
        )  # fmt: skip
        report, (state, reason) = self._polling.report(self._endpoint, wire), self._state()
        warnings = [report.warning if self.is_using_bus else "it has no meters to read, so it is not opened"]
        if self._sparing:
            warnings.append(
                f"the next readout of {kit.first_few(sorted(self._sparing), 3)} waits to spare the battery"
            )
        return msgspec.structs.replace(
            report,
            state=state,
            reason=reason,
            warning="; ".join(filter(None, warnings)),
            is_slow=True,
        )

    def _state(self) -> tuple[kit.LinkState, str]:
        if self._lost_reason:
            return kit.LinkState.DOWN, self._lost_reason
        if self.is_using_bus and not self._has_tried.is_set():
            return kit.LinkState.CONNECTING, self._endpoint.reason_down
        return kit.LinkState.UP, ""

    def levels(self) -> tuple[kit.QueueLevel, ...]:
        """Return the depth and limit of the send buffer."""
        return self._endpoint.levels()

    def offline_reason(self, device: str) -> str:
        """Return why the device is unreachable, or an empty string."""
        health = self._polling.devices[device]
        return self._lost_reason or (health.reason if health.is_demoted else "")

    async def execute(self, command: kit.Command, on_sent: Callable[[], None]) -> kit.CommandResult:  # noqa: ARG002
        """Reject a command. The configuration allows no writable tag."""
        return command.result(kit.Outcome.REJECTED, "the M-Bus driver only reads")
