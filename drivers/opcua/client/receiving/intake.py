"""Convert the values that a server sends, live or from its history, into batches."""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import Final, TypeAlias

import msgspec

from drivers.opcua.client.datatypes.values import OVERFLOW_BITS, Types
from drivers.opcua.client.items import Device, Item, is_unreadable
from drivers.opcua.client.receiving.overtaken import OvertakenNotifications
from drivers.opcua.client.span import Mark, mark_of, values_after
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.core import quality as q
from gateway.core.batch import ONLY_CHANGES, BatchCause
from gateway.core.clock import Clock
from gateway.core.formatting import format_count
from gateway.core.point import Value
from gateway.core.ports import Receipt, Sink
from gateway.core.quality import Quality
from gateway.kit.device_clock import report_clock
from gateway.kit.lost_events import report_lost_events

RECEIPTS_MAX: Final = 1000  # receipts kept for batches that are not on disk yet
WARN_NS: Final = 600_000_000_000  # how long the status shows that values were lost
TIME_MAX_NS: Final = 1 << 63  # the journal stores times as int64
_Columns: TypeAlias = tuple[list[int], list[Value], list[Quality], list[int], list[int | None]]
_log = logging.getLogger("gateway.link")


class Intake:
    """Converts the values received from a server into batches and passes them to the sink."""

    def __init__(
        self, link: str, sink: Sink, clock: Clock, count: Callable[[int], None], types: Types
    ) -> None:
        """`count(n)` is called with the number of values passed on.

        `types` holds the server's known structure types.
        """
        self.overflows = 0  # number of times that the server's queue for a tag overflowed
        self._overflow_ns = 0  # monotonic time of the last overflow
        self.link: Final = link
        self.unreadable: Final[set[Item]] = set()  # tags whose nodes must be looked up again
        self._sink: Final = sink
        self._clock: Final = clock
        self._count: Final = count
        self._types: Final = types
        self._held: Final[dict[Item, DataValue]] = {}
        # per tag, how far the history is ahead of the notifications
        self._ahead: Final[dict[Item, Mark]] = {}
        self._overtaken: Final = OvertakenNotifications()
        self._receipts: Final[deque[Receipt]] = deque(maxlen=RECEIPTS_MAX)

    def accept(
        self,
        received: Iterable[tuple[Item, DataValue]],
        cause: BatchCause,
        *,
        behind: Container[Item] | None = None,
        read: Sequence[tuple[Item, DataValue]] = (),
    ) -> None:
        """Pass on values, which must be in order.

        `behind` is given for values that the server queued during an outage. It contains the tags for which
        the server is known to have a newer value than these. `read` has the values that were read after the
        outage, for the tags of which it seems to have queued nothing more.
        """
        if self._overtaken.reads and cause is BatchCause.EVENT:
            late, received = self._overtaken.split(received)
            self._pass_on(late, BatchCause.HISTORY, is_late=True)
        if behind is not None:
            received = _without_repeats(received, behind)
        if read:
            for item, data in read:
                self._overtaken.expect(item, data, self.newest(item))
            received = [*received, *read]
        if behind and self._held:
            received = self._without_backfilled([*received], behind)
        if self._ahead and cause is BatchCause.EVENT:
            received = self._drop_duplicates([*received])
        if self._held and cause is not BatchCause.HISTORY:
            received = self._merge_held([*received])
        if behind is not None:
            received = self._pass_on_superseded([*received], behind)
        self._pass_on(received, cause)

    def accept_late(self, samples: Sequence[tuple[Item, DataValue]]) -> None:
        """Pass on notifications that a read has overtaken, as history."""
        late, others = self._overtaken.split(samples)  # without those that the server's history had
        self._pass_on([*others, *late], BatchCause.HISTORY, is_late=True)

    def accept_requested(
        self, results: Sequence[tuple[Item, DataValue]], *, filtered: Iterable[Item]
    ) -> None:
        """Pass on every result of a read. For the tags in `filtered`, the hub reports only changes."""
        for item, _ in results:
            item.skips_filter = True
        try:
            received = self._merge_held(results) if self._held else results
            self._pass_on(received, BatchCause.CYCLIC, filtered=filtered)
        finally:
            for item, _ in results:
                item.skips_filter = False

    def _pass_on(
        self,
        received: Iterable[tuple[Item, DataValue]],
        cause: BatchCause,
        *,
        is_late: bool = False,
        filtered: Iterable[Item] = (),
    ) -> None:
        rows, deadbands = self._convert(received, cause, is_late=is_late)
        for item in filtered:
            deadbands.setdefault(item.station, {})[item.column] = item.local_deadband or ONLY_CHANGES
        for station, (column_indices, values, qualities, native, times) in rows.items():
            self._count(len(column_indices))
            self._start_batch(station, cause)
            station.batcher.add(
                column_indices,
                values=values,
                quality=qualities,
                native=native,
                times=times,
                doubts=[q.GOOD] * len(column_indices),
            )
            self._put(station, is_late=is_late, deadbands=deadbands.get(station))

    def _convert(
        self, received: Iterable[tuple[Item, DataValue]], cause: BatchCause, *, is_late: bool
    ) -> tuple[dict[Device, _Columns], dict[Device, dict[int, float]]]:
        """Return the values to pass on and their `Batch.deadbands`, by device. This is the hot loop."""
        is_live = cause is not BatchCause.HISTORY
        rows: dict[Device, _Columns] = {}
        deadbands: dict[Device, dict[int, float]] = {}
        overflows, faulty = 0, set[Device]()
        for item, data in received:
            _, status, time_ns, _ = data
            station = item.station
            if item.events and not item.is_new_event(data):
                continue
            if time_ns is not None and not 0 < time_ns < TIME_MAX_NS:  # "never", or the year 1601
                time_ns = None
            if is_live:
                item.record_live(data)
            try:
                value, quality, reason = item.to_tag_value(data, self._types)
            except Exception as error:  # noqa: BLE001 - one bad value must not take the link down
                value, quality = None, q.BAD | q.INVALID
                reason = f"the value cannot be converted: {type(error).__name__}: {error}"
            if status and is_live and is_unreadable(status):
                reason = f"{item.address}: {name_of(status)}"
                self.unreadable.add(item)
                if not station.batcher.has_changed(item.column, value, quality):
                    continue  # a retry has failed again
            if reason or station.faults:
                station.set_error(item.point.tag, reason)
                faulty.add(station)
            if (item.filters_locally or not is_live) and not _passes_locally(
                item, value, quality, cause, deadbands, is_late=is_late
            ):
                continue
            if status and status & OVERFLOW_BITS == OVERFLOW_BITS:
                overflows += 1
                report_lost_events(self._sink, station.health.name, (item.point.tag,))
            columns = rows.get(station)
            if columns is None:
                columns = rows[station] = [], [], [], [], []
            columns[0].append(item.column)
            columns[1].append(value)
            columns[2].append(quality)
            columns[3].append(status)
            columns[4].append(time_ns)
        if overflows:
            self.record_overflow(overflows)
        for station in faulty:
            station.log_errors()
        return rows, deadbands

    def _pass_on_superseded(
        self, backlog: Sequence[tuple[Item, DataValue]], outdated: Container[Item]
    ) -> list[tuple[Item, DataValue]]:
        """Pass on superseded values as history, and return the rest, which are current."""
        last = {item: index for index, (item, _) in enumerate(backlog)}
        current, superseded = [], []
        for index, (item, data) in enumerate(backlog):
            if item.events or (index == last[item] and item not in outdated):
                current.append((item, data))
            else:
                item.record_live(data)
                superseded.append((item, data))
        self._pass_on(superseded, BatchCause.HISTORY, is_late=True)
        return current

    def report_clock(self, devices: Iterable[str], server_ns: int) -> None:
        """Report the server's time as the clock of these devices. See `device_clock.report_clock`."""
        report_clock(self._sink, devices, server_ns)

    def hold(self, item: Item, data: DataValue) -> None:
        """Hold back a tag's last history value until the first live value shows whether it is
        still current.
        """
        self._held[item] = data

    def pop_held(self, item: Item) -> DataValue | None:
        """Remove and return the held value, or None if there is none because a live value has arrived."""
        return self._held.pop(item, None)

    def newest(self, item: Item) -> Mark:
        """Return the mark of a tag's newest known value, live or from the history."""
        held_value = self._held.get(item)
        return item.newest if held_value is None else mark_of(held_value)

    def reset(self) -> None:
        """Reset at the end of a session. Held values are read again in the next session."""
        self._held.clear()
        self._ahead.clear()
        self._overtaken.reads.clear()

    def _without_backfilled(
        self, backlog: Sequence[tuple[Item, DataValue]], outdated: Container[Item]
    ) -> list[tuple[Item, DataValue]]:
        """Drop outdated samples that the history covers. Its last value stays held: it may be current."""
        covered = {
            item
            for item, last in dict(backlog).items()
            if item in outdated and item in self._held and mark_of(last).time_ns < self.newest(item).time_ns
        }
        return [pair for pair in backlog if pair[0] not in covered]

    def _merge_held(self, received: Sequence[tuple[Item, DataValue]]) -> Iterable[tuple[Item, DataValue]]:
        """Merge live values with held history values, dropping duplicates.

        The current value always counts as live.
        """
        live_values: dict[Item, list[DataValue]] = {item: [] for item, _ in received if item in self._held}
        joined = [pair for pair in received if pair[0] not in live_values]
        for item, data in received:
            if item in live_values:
                live_values[item].append(data)
        late: list[tuple[Item, DataValue]] = []
        overlapping: list[Item] = []
        for item, values in live_values.items():
            held_value = self._held.pop(item)
            new = values_after(values, mark_of(held_value), is_known=False)
            if new:
                late.append((item, held_value))
            else:
                self._ahead[item] = mark_of(held_value)
            if len(new) < len(values):
                overlapping.append(item)
            joined += [(item, data) for data in new or [held_value]]
        if late:
            self.accept(late, BatchCause.HISTORY)
            for item, held_value in late:
                item.record_time(held_value)
        for item in overlapping:  # nothing is missing between the history and the live values
            item.gaps.pop()
        return joined

    def _drop_duplicates(self, received: Sequence[tuple[Item, DataValue]]) -> list[tuple[Item, DataValue]]:
        """Drop the notifications that the history has already delivered."""
        live_values: dict[Item, list[DataValue]] = {}
        for item, data in received:
            if item in self._ahead:
                live_values.setdefault(item, []).append(data)
        left = [pair for pair in received if pair[0] not in live_values]
        for item, values in live_values.items():
            new = values_after(values, self._ahead[item], is_known=False)
            if new:
                del self._ahead[item]
            left += [(item, data) for data in new]
        return left

    def record_call(self, item: Item, value: Value) -> None:
        """Publish the value with which a method was called as the value of its tag."""
        item.last = DataValue(Variant(BuiltInType.BYTE_STRING, msgspec.json.encode(value)))
        self._start_batch(item.station, BatchCause.EVENT)
        item.station.batcher.add(
            [item.column], values=[value], quality=[q.GOOD], native=[0], times=[None], doubts=[q.GOOD]
        )
        self._put(item.station)

    def mark_unavailable(self, items: Mapping[Item, Quality]) -> None:
        """Set the quality of tags that cannot be read, or that are readable again but have no value yet."""
        for item, quality in items.items():
            self._start_batch(item.station, BatchCause.INTEGRITY)
            item.station.batcher.mark([item.column], quality)
        for station in {item.station: None for item in items}:
            self._put(station)
            station.log_errors()

    def _start_batch(self, station: Device, cause: BatchCause) -> None:
        station.batcher.begin(
            cause, received_ns=self._clock.wall_ns(), monotonic_ns=self._clock.monotonic_ns()
        )

    def _put(
        self, station: Device, *, is_late: bool = False, deadbands: Mapping[int, float] | None = None
    ) -> None:
        times = {"received_ns": self._clock.wall_ns(), "monotonic_ns": self._clock.monotonic_ns()}
        for batch in station.batcher.batches(**times):
            batch.is_late, batch.deadbands = is_late, deadbands
            self._receipts.append(self._sink.put(batch))
        while self._receipts and self._receipts[0].is_committed():
            self._receipts.popleft()

    async def wait_committed(self) -> None:
        """Wait until everything that was passed on is on disk."""
        for receipt in [*self._receipts]:
            is_committed = asyncio.Event()
            receipt.on_commit(is_committed.set)
            self._sink.commit_soon()
            await is_committed.wait()

    def report_lost_events(self, devices: Iterable[str]) -> None:
        """Report that changes of any tag of these devices may be missing."""
        for device in devices:
            report_lost_events(self._sink, device)

    def record_overflow(self, count: int) -> None:
        """Count overflows of the server's queues, and log the first one."""
        if not self.overflows:
            advice = "a shorter scan period or a longer sampling interval"
            _log.warning(
                "the server lost values: its queue overflowed", extra={"link": self.link, "expected": advice}
            )
        self.overflows += count
        self._overflow_ns = self._clock.monotonic_ns()

    def warning(self, now_ns: int) -> str:
        """Return a status warning if values were lost recently, otherwise an empty string."""
        if not self.overflows or now_ns - self._overflow_ns > WARN_NS:
            return ""
        times = format_count(self.overflows, "time")
        return f"the server's queues overflowed {times}: values were lost"


def _without_repeats(
    backlog: Iterable[tuple[Item, DataValue]], outdated: Container[Item]
) -> list[tuple[Item, DataValue]]:
    """Drop repeated samples: node-opcua can send a tag's last one again when a subscription is resumed."""
    previous: dict[Item, DataValue] = {}
    samples = []
    for item, data in backlog:
        last = previous.get(item, item.last if item in outdated else None)
        is_same = last is not None and (mark_of(data), data.status) == (mark_of(last), last.status)
        if not (is_same and data.source_time_ns):
            samples.append((item, data))
        previous[item] = data
    return samples


def _passes_locally(
    item: Item,
    value: Value,
    quality: Quality,
    cause: BatchCause,
    deadbands: dict[Device, dict[int, float]],
    *,
    is_late: bool,
) -> bool:
    """Return whether to pass on a value that the server has not filtered, and add its tag to `deadbands`."""
    # A notification can have several samples of a tag, but `is_change` knows only the earlier batches.
    is_further_sample = cause is BatchCause.EVENT and item.column in deadbands.get(item.station, ())
    if (item.local_deadband or cause is BatchCause.EVENT) and not item.skips_filter:
        deadbands.setdefault(item.station, {})[item.column] = item.local_deadband
    return is_further_sample or (is_late and item.needs_all_changes) or item.is_change(value, quality, cause)
