"""Requests reads from the devices and waits for their results."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, NamedTuple

from gateway.aio.tasks.waiting import wait_at_most
from gateway.api.ports import Devices
from gateway.config.values import duration_text
from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.contracts.abilities import implements
from gateway.core.driver import NamedReader, OnDemandDriver, RelocatingDriver
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot, reading_of
from gateway.features.records.fresh_read import FreshRead, Sample, rows_of
from gateway.features.records.plan import Column, Source
from gateway.pipeline.flow.hub import Hub

REQUEST_AGAIN_NS: Final = NS_PER_S  # a driver ignores a request while it connects or reads
_NAMED_MAX: Final = 3  # tags that a failure names


class Moment(NamedTuple):
    """The time after which values count as new."""

    monotonic_ns: int
    scanned: Layout | None = None  # the layout whose scan ended at that time, if any
    message: Batch | None = None  # the message that arrived at that time, if any


class ReadResult(NamedTuple):
    """The samples of the requested tags, in order. A tag without a new value has a bad sample."""

    samples: tuple[Sample, ...]
    failure: str  # "" if every tag that was read has a current value
    is_final: bool = True  # another read would not help: each tag has a current or an invalid value


def watch(snapshot: Snapshot, callback: Callable[[Batch], None]) -> Callable[[], None]:
    """Call back with each batch of a layout. Return a function that ends this."""

    def unwatch() -> None:
        snapshot.watchers = tuple(watcher for watcher in snapshot.watchers if watcher != callback)

    snapshot.watchers = (*snapshot.watchers, callback)
    return unwatch


class Reader:
    """Reads tags afresh."""

    def __init__(self, *, hub: Hub, devices: Devices, clock: Clock) -> None:
        self._hub: Final = hub
        self._devices: Final = devices
        self._clock: Final = clock

    def is_polled(self, column: Column) -> bool:
        """Return whether the tag's device can be read on demand."""
        if column.layout in self._hub.messages.layouts:
            return False
        driver = self._devices.driver_of(column.layout.device)
        return driver is None or implements(driver, OnDemandDriver)

    def found_addresses(self, source: Source) -> list[object] | None:
        """Return the addresses of a tag's device tags that can move, or None if none is known."""
        addresses = [
            driver.found_address(layout.device, layout.declared_points[number].tag)
            for layout, number in source.reads
            if implements(driver := self._devices.driver_of(layout.device), RelocatingDriver)
        ]
        return [address for address in addresses if address is not None] or None

    def current(self, column: Column) -> Sample:
        """Return the last known value of a tag."""
        reading = reading_of(self._hub.image.snapshot(column.layout), column.number)
        return Sample(reading.value, reading.quality)

    def time_ns(self, column: Column) -> int | None:
        """Return the device's time of that value, if it has one."""
        return reading_of(self._hub.image.snapshot(column.layout), column.number).source_time_ns

    def call_when_calculated(self, column: Column, callback: Callable[[], None], time_ns: int | None) -> bool:
        """As `PendingInstants.call_when_calculated`."""
        engine = self._hub.derived.calculated
        return engine is not None and engine.pending.call_when_calculated(
            column.point.name, callback, time_ns
        )

    def awaited(self, column: Column) -> asyncio.Future[Sample] | None:
        """Return a tag's value after the events so far, or None unless the tag still waits for others."""
        if not self.call_when_calculated(column, lambda: value.set_result(self.current(column)), None):
            return None
        value: asyncio.Future[Sample] = asyncio.get_running_loop().create_future()
        return value

    async def read(
        self,
        sources: Sequence[Source],
        since: Moment,
        *,
        timeout_ns: int,
        wake: asyncio.Event,
        is_wanted: Callable[[], bool],
        lasting: Collection[Layout] = (),
        limits_whole_read: bool = False,
        on_overdue: Callable[[str], Awaitable[None]] | None = None,
    ) -> ReadResult | None:
        """Return values from after `since`, or None as soon as `is_wanted()` is false.

        The caller sets `wake` when the result of `is_wanted` may have changed. The devices of `lasting`
        report each change, so their last values are current.

        The timeout starts again with each response, unless it `limits_whole_read`. If only polled tags are
        missing then, `on_overdue(reason)` is awaited and the read goes on, until the link reports its loss.
        """
        columns = list(dict.fromkeys(column for source in sources for column in source.reads))
        read = self._begin(columns, since, lasting)

        def accept(batch: Batch) -> None:
            read.accept(batch)
            if read.is_complete or read.needs_request:
                wake.set()

        layouts = dict.fromkeys(column.layout for column in columns)
        watches = [watch(self._hub.image.snapshot(layout), accept) for layout in layouts]
        try:
            while True:
                await self._wait(read, timeout_ns, wake, is_wanted, is_extended=not limits_whole_read)
                if on_overdue is None or read.is_complete or read.awaits_reports or not is_wanted():
                    break
                await on_overdue(self._result(read, {}, sources, columns, timeout_ns).failure)
        finally:
            for unwatch in watches:
                unwatch()
        others = await self._calculated(sources) if is_wanted() else {}
        return self._result(read, others, sources, columns, timeout_ns) if is_wanted() else None

    async def _calculated(self, sources: Sequence[Source]) -> dict[Column, Sample]:
        """Return the values of the tags that are not read themselves, after the events so far."""
        samples = {s.column: self.current(s.column) for s in sources if s.column not in s.reads}
        awaited = {column: value for column in samples if (value := self.awaited(column)) is not None}
        if awaited:
            await asyncio.wait(awaited.values())
        return samples | {column: value.result() for column, value in awaited.items()}

    def _begin(self, columns: list[Column], since: Moment, lasting: Collection[Layout]) -> FreshRead:
        of_device = {column.layout.device: column for column in columns}
        polled = {device for device, column in of_device.items() if self.is_polled(column)}
        arrived: dict[Column, Sample] = {}  # reported together with the trigger, or since
        reported = [column for column in columns if column.layout.device not in polled]
        for column in reported:
            reading = reading_of(self._hub.image.snapshot(column.layout), column.number)
            if reading.received_ns and (
                reading.monotonic_ns >= since.monotonic_ns or column.layout in lasting
            ):
                arrived[column] = Sample(reading.value, reading.quality)
        if (message := since.message) is not None:
            numbers = {column.number for column in reported if column.layout is message.layout}
            arrived |= {
                Column(message.layout, number): sample for number, sample in rows_of(message, numbers)
            }
        read = FreshRead(
            polled=[column for column in columns if column.layout.device in polled],
            reported=[column for column in reported if column not in arrived],
            since_ns=since.monotonic_ns,
        )
        read.samples.update(arrived)
        if since.scanned is not None:
            read.count_ended_scan(since.scanned)
        return read

    async def _wait(
        self,
        read: FreshRead,
        timeout_ns: int,
        wake: asyncio.Event,
        is_wanted: Callable[[], bool],
        *,
        is_extended: bool,
    ) -> None:
        now_ns = self._clock.monotonic_ns()
        end_ns, again_ns = now_ns + timeout_ns, now_ns + REQUEST_AGAIN_NS
        while not read.is_complete and is_wanted() and now_ns < end_ns:
            wake.clear()
            responses = read.responses
            if now_ns >= again_ns:
                again_ns = now_ns + REQUEST_AGAIN_NS
                read.repeat_requests()
            for device in read.take_requests():
                self._request(device, read.tags[device])
            await wait_at_most((min(end_ns, again_ns) - now_ns) / NS_PER_S, wake)
            now_ns = self._clock.monotonic_ns()
            if is_extended and read.responses != responses:
                end_ns = now_ns + timeout_ns

    def _request(self, device: str, tags: Sequence[str]) -> None:
        driver = self._devices.driver_of(device)
        if implements(driver, NamedReader) and not self._hub.offline_reason(device):
            driver.read_named(device, tags)
        else:  # this also retries a demoted device
            self._devices.read_now(device)

    def _result(
        self,
        read: FreshRead,
        others: Mapping[Column, Sample],
        sources: Sequence[Source],
        columns: list[Column],
        timeout_ns: int,
    ) -> ReadResult:
        failures: dict[str, str] = {}
        missing: dict[Column, Sample] = {}
        for column in columns:
            if column not in read.samples:
                quality = self.current(column).quality
                missing[column] = Sample(None, quality if q.is_bad(quality) else q.BAD | q.STALE)
                last = f" ({q.describe(quality)})" if quality else ""
                failures[column.point.name] = f"has no new value within {duration_text(timeout_ns)}{last}"
        samples: list[Sample] = []
        for source in sources:
            absent = [missing[column] for column in source.reads if column in missing]
            known = read.samples if source.column in source.reads else others
            sample = absent[0] if absent else known.get(source.column) or self.current(source.column)
            if source.reads and (sample.has_invalid_part or not sample.is_current):
                failures.setdefault(source.column.point.name, f"is {q.describe(sample.quality)}")
            samples.append(Sample(sample.value, q.of_value(sample.quality)))
        texts = [f"{name} {failure}" for name, failure in failures.items()]
        more = [f"and {len(texts) - _NAMED_MAX} more"] if len(texts) > _NAMED_MAX else []
        is_final = not missing and all(
            sample.is_current or sample.is_invalid or not source.reads
            for source, sample in zip(sources, samples, strict=True)
        )
        return ReadResult(tuple(samples), ", ".join([*texts[:_NAMED_MAX], *more]), is_final)
