"""The hub routes every batch through the image, report by exception, sequencing, the journal and live
windows.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from gateway.core.batch import Batch, Cause, Kind, Part
from gateway.core.clock import Clock
from gateway.core.point import Layout, Priority
from gateway.core.ports import Receipt
from gateway.core.snapshot import Snapshot
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.virtual import VirtualTags
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.expressions import BlockExpressions
from gateway.pipeline.flow.frozen_values import FrozenValues, QualityChange
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.messages import Message, MessageObservers, MessageRows, join_message
from gateway.pipeline.flow.outbox import Outbox
from gateway.pipeline.flow.overrides import Overrides, OverrideValue
from gateway.pipeline.flow.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.reporting.event_deadbands import EventDeadbands
from gateway.pipeline.flow.reporting.event_heartbeats import EventHeartbeats
from gateway.pipeline.flow.reporting.report import (
    PointReportState,
    Reporter,
    ReportOn,
    ReportPolicy,
    split_by_read_time,
)
from gateway.pipeline.flow.resettable_counters import ResettableCounters
from gateway.pipeline.flow.scans.scan_rows import PARTS_STREAM, PartReporter, RowReporter
from gateway.pipeline.flow.scans.scan_throttle import ScanThrottle, Window
from gateway.pipeline.flow.staleness import Staleness
from gateway.pipeline.flow.times import unsynchronised
from gateway.pipeline.flow.times.late_events import LateCalculation, notify_watchers
from gateway.pipeline.flow.times.source_times import SourceTimes

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.shared_totals import Total
    from gateway.pipeline.flow.calculated.virtual_spans import VirtualTagsWithSpans
    from gateway.pipeline.flow.reporting.bends import BendReporter

HOLD_NS_MAX: Final = 20_000_000
_BLOCKED_WAIT_NS: Final = 1_000_000_000  # retry interval for due reports while the journal is blocked
_NEVER_NS: Final = 1 << 63


class Journal(Protocol):
    """The part of the journal that the hub writes to."""

    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:
        """Append numbered batches, each with its stream name. They are committed with the next group."""
        ...

    def is_blocked(self) -> bool:
        """Return whether the journal currently accepts no more batches."""
        ...

    def commit_soon(self) -> None:
        """Commit pending batches without waiting for the commit interval."""
        ...


class Subscriber(Window, Protocol):
    """A receiver of reported batches: an outbox or a bridge."""

    def offer(self, batch: Batch, stream: str) -> None:
        """Receive a reported batch."""
        ...


class Windows(Protocol):
    """The calculator of time-window tags, on sites that configure them."""

    update_inputs: Callable[[Sequence[Layout]], None]  # called with a window's inputs before it is reported

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Process a batch and yield the results of the windows that it completes."""
        ...

    def due(self, wall_ns: int, monotonic_ns: int, *, is_sure: bool) -> Iterator[Batch]:
        """Yield the results that are due. `is_sure` means that the wall clock is synchronised."""
        ...

    def deadline_ns(self) -> int:
        """Return the time at which `due` must next be called."""
        ...


class Stream(msgspec.Struct, frozen=True):
    """Points reported under one policy into one lane; a publish rule has one stream in each lane."""

    name: str
    policy: ReportPolicy
    lane: Priority | None  # None: delivered without a sequence number and not journaled
    columns: Mapping[Layout, tuple[int, ...]]  # the stream's columns in each layout


def _new_reporter(
    layout: Layout, policy: ReportPolicy, columns: tuple[int, ...] | None
) -> Reporter | BendReporter:
    if policy.is_row:
        return RowReporter(layout, policy=policy, columns=columns)
    if policy.on is not ReportOn.BEND:
        return Reporter(layout, policy=policy, columns=columns)
    from gateway.pipeline.flow.reporting.bends import BendReporter  # imported only when used

    return BendReporter(layout, policy=policy, columns=columns)


class _ReportStream:
    """The reporter and subscribers for one layout of one stream."""

    __slots__ = ("deadlines", "lane", "name", "outboxes", "reporter", "scheduled_ns")

    def __init__(
        self, stream: Stream, reporter: Reporter | BendReporter, outboxes: Sequence[Subscriber]
    ) -> None:
        self.name = stream.name
        self.lane = stream.lane
        self.reporter = reporter
        self.outboxes = tuple(outboxes)
        self.deadlines: list[int] = []  # this stream's deadlines in the heap, in descending order
        self.scheduled_ns = _NEVER_NS  # the earliest of those deadlines


class _PendingReports:
    """Collects the reports of `put_all` and acts as their receipt, uncommitted until the journal commits
    them.
    """

    __slots__ = ("_callbacks", "_receipt", "others", "reported")

    def __init__(self) -> None:
        self.reported: list[tuple[_ReportStream, Batch]] = []
        self.others: dict[int, Receipt] = {}  # of the observers of messages, by identity
        self._receipt: Receipt | None = None
        self._callbacks: list[Callable[[], None]] = []

    def is_committed(self) -> bool:
        return self._receipt is not None and self._receipt.is_committed()

    def on_commit(self, callback: Callable[[], None]) -> None:
        if self._receipt is None:
            self._callbacks.append(callback)
        else:
            self._receipt.on_commit(callback)

    def set_receipt(self, receipt: Receipt) -> None:
        self._receipt = receipt
        for callback in self._callbacks:
            receipt.on_commit(callback)


class Counters:
    """Throughput counters since startup."""

    __slots__ = ("batches", "records", "values", "values_reported")

    def __init__(self) -> None:
        self.batches = 0  # received from drivers
        self.values = 0
        self.records = 0  # journaled and offered to uplinks
        self.values_reported = 0


class Hub:
    """The central dispatcher of batches, by direct function calls. Implements `Sink`.

    One sequencer numbers batches before they fork to the live windows and the journal. Numbers are never
    reused within an epoch, and the epoch is on disk before the first of them.
    """

    def __init__(
        self,
        *,
        clock: Clock,
        journal: Journal,
        epoch: int,
        image: Image,
        set_alarm: Callable[[int | None], None],
        busy_ns: Callable[[], int] = lambda: 0,
        marks_time: bool = True,
    ) -> None:
        """Initialise the hub.

        `set_alarm(deadline_ns)` schedules a call of `on_deadline` at that monotonic time. With `marks_time`,
        gateway timestamps are marked uncertain while the clock is not synchronised. `busy_ns` is passed to
        `ScanThrottle`.
        """
        self._clock = clock
        self._marks_time = marks_time
        self._unsynchronised_ns = -1  # the latest monotonic time at which a batch was marked
        self._journal = journal
        self._epoch: Final = epoch
        self._seq = 0
        self._set_alarm = set_alarm
        self._feeds: dict[Layout, tuple[_ReportStream, ...]] = {}
        self._feeds_by_stream: dict[str, list[tuple[Layout, _ReportStream]]] = {}
        self._expressions: dict[Layout, BlockExpressions] = {}
        self._virtual: VirtualTags | None = None
        self._spans: VirtualTagsWithSpans | None = None  # the same object, if the plan needs that class
        self._is_putting_windows = False
        self._late_calculation: LateCalculation | None = None
        self._windows: Windows | None = None
        self.resettable_counters = ResettableCounters()
        self._overrides: Overrides | None = None
        self._manual_values: Mapping[
            str, OverrideValue
        ] = {}  # values that operators have overridden, by device/tag
        self.pace: Final = ScanThrottle(clock, busy_ns)
        self._urgent = 0
        self._held_ns = 0
        self._heap: list[tuple[int, int, _ReportStream]] = []
        self._pushes = 0
        self._receipts: dict[Priority, Receipt] = {}  # the latest receipt of each lane
        self._gathered: _PendingReports | None = None  # set only during `put_all`
        self.messages: Final = MessageObservers()
        self._message_parts: list[Batch] | None = None  # set only during `_put_message`
        self.source_times: Final = SourceTimes(clock)
        self.report_clock: Final = self.source_times.report_clock  # see `gateway.kit.device_clock`
        self._timed: Final = self.source_times.timelines
        self.staleness = Staleness({})
        self._read_in_parts: set[Layout] = set()  # their values become stale one by one
        self._deadbands: Final = EventDeadbands()
        self._frozen: Final = FrozenValues()
        self.offline_reason: Callable[[str], str] = lambda _device: ""
        self.supplied: Collection[Layout] = ()  # see `Compiled.supplied`; each batch is a fact of its own
        self.image = image
        self.counters: Final = Counters()

    def connect(self, streams: Iterable[tuple[Stream, Sequence[Subscriber]]], image: Image) -> None:
        """Set the streams and their subscribers.

        Sequence numbers continue, and unchanged reporters keep their state.
        """
        image.adopt(self.image)
        self._deadbands.reload(image.has)
        self.image = image
        previous = {
            (feed.name, feed.lane, layout): feed for layout, old in self._feeds.items() for feed in old
        }
        feeds: dict[Layout, list[_ReportStream]] = {}
        for stream, outboxes in streams:
            for layout, columns in stream.columns.items():
                before = previous.get((stream.name, stream.lane, layout))
                if before is not None and before.reporter.reports(stream.policy, columns):
                    reporter = before.reporter
                elif MessageRows.applies(stream.policy, columns) and layout in self.messages.layouts:
                    reporter = MessageRows(layout, policy=stream.policy, columns=columns)
                else:
                    reporter = _new_reporter(layout, stream.policy, columns)
                    if stream.policy.heartbeat_ns:
                        self._add_event_heartbeats(reporter, layout, stream.policy.heartbeat_ns)
                feeds.setdefault(layout, []).append(_ReportStream(stream, reporter, outboxes))
                if isinstance(reporter, RowReporter):
                    self._connect_rows(layout, feeds[layout][-1], reporter)
                of_parts: type[Reporter] = PartReporter
                if isinstance(reporter, MessageRows):
                    self.messages.add(layout, partial(self._emit_row, feeds[layout][-1], reporter))
                    of_parts = Reporter  # the history also needs the changes of quality
                if stream.policy.keeps_parts or of_parts is Reporter:
                    reporter = of_parts(layout, policy=ReportPolicy(), columns=columns)
                    parts = msgspec.structs.replace(stream, name=PARTS_STREAM)
                    feeds[layout].append(_ReportStream(parts, reporter, ()))
        self._read_in_parts = set(filter(image.has, self._read_in_parts))
        self._feeds = {layout: tuple(layout_feeds) for layout, layout_feeds in feeds.items()}
        self._feeds_by_stream = {}
        for layout, layout_feeds in self._feeds.items():
            for feed in layout_feeds:
                self._feeds_by_stream.setdefault(feed.name, []).append((layout, feed))
        subscribers = [
            outbox
            for layout_feeds in self._feeds.values()
            for feed in layout_feeds
            for outbox in feed.outboxes
        ]
        self.pace.windows = tuple(dict.fromkeys(subscribers))
        self._heap = []
        for layout_feeds in self._feeds.values():
            for feed in layout_feeds:
                if feed.reporter.deadline_ns != _NEVER_NS:
                    self._schedule(feed)

    def _connect_rows(self, layout: Layout, feed: _ReportStream, rows: RowReporter) -> None:
        previous = [old.reporter for old in self._feeds.get(layout, ())]
        if rows not in previous:
            has_had_parts = layout in self._read_in_parts
            rows.continue_scan(previous, self._clock.monotonic_ns(), has_had_parts=has_had_parts)
        rows.emit, rows.is_polled = partial(self._emit, feed), self._is_polled

    def _is_polled(self, layout: Layout) -> bool:
        return self.staleness.covers(layout)

    def abandon_scans(self, layouts: Iterable[Layout] | None = None) -> None:
        """Emit the rows of the unfinished scans of `layouts`, or of all, after their links have stopped."""
        for layout in self._feeds if layouts is None else layouts:
            for feed in self._feeds.get(layout, ()):
                if isinstance(feed.reporter, RowReporter):
                    feed.reporter.abandon_scan(self._clock.monotonic_ns())

    def needs_scan(self, layout: Layout, column: int) -> bool:
        """Return whether a stream of whole scans has withheld a named read of this column's layout."""
        reporters = (feed.reporter for feed in self._feeds.get(layout, ()))
        return any(isinstance(reporter, Reporter) and reporter.needs_scan(column) for reporter in reporters)

    def _add_event_heartbeats(
        self, reporter: Reporter | BendReporter, layout: Layout, period_ns: int
    ) -> None:
        """Let a reporter repeat current values. Records and time windows are facts, which are sent once."""
        if self.image.has(layout) and not layout.is_of_spans and layout not in self.supplied:
            snapshot, now_ns = self.image.snapshot(layout), self._clock.monotonic_ns()
            reporter.repeat_events(
                EventHeartbeats(
                    snapshot,
                    reporter.columns,
                    period_ns=period_ns,
                    now_ns=now_ns,
                    unsynchronised_ns=lambda: self._unsynchronised_ns,
                )
            )

    def set_expressions(self, blocks: Mapping[Layout, BlockExpressions]) -> None:
        """Set the tag expressions. Unchanged ones keep their state."""
        previous = self._expressions
        self._expressions = {
            layout: previous[layout] if layout in previous and previous[layout].is_like(block) else block
            for layout, block in blocks.items()
        }

    def set_calculated_tags(
        self,
        plan: VirtualPlan,
        counts: Iterable[Count] = (),
        overrides: Mapping[str, OverrideValue] | None = None,
    ) -> None:
        """Set the calculated tags; call after `connect`. Unchanged ones keep their state.

        `counts` holds the saved state. `overrides` replaces the active overrides, whose names are outdated.
        """
        counts = tuple(counts)
        self.source_times.restore(counts)
        before, self._virtual, self._late_calculation = self._virtual, None, None
        self._spans = None
        if plan.combined or any(layout.is_of_spans for layout in plan.layouts):
            from gateway.pipeline.flow.calculated.virtual_spans import (
                VirtualTagsWithSpans,  # imported only when used
            )

            self._spans = VirtualTagsWithSpans(plan, now_ns=self._clock.monotonic_ns(), counts=counts)
        if plan.points:
            self._virtual = self._spans or VirtualTags(plan, now_ns=self._clock.monotonic_ns(), counts=counts)
            self._late_calculation = LateCalculation(self._virtual)
            self._virtual.adopt(before, self.image)
            if self._manual_values:
                # apply overrides before anything is calculated from those tags
                self.override(self._manual_values if overrides is None else overrides)
            if not self.is_blocked():
                for derived in self._virtual.initial_values(
                    self._clock.wall_ns(), self._clock.monotonic_ns()
                ):
                    self.put(derived)
        self._arm()

    def set_windows(self, windows: Windows | None) -> None:
        """Set the time-window tags; call after `set_calculated_tags`."""
        self._windows = windows
        if windows is not None:
            windows.update_inputs = self._update_window_inputs
        self._arm()

    def _update_window_inputs(self, layouts: Sequence[Layout]) -> None:
        if self._spans is not None and self._spans.held and not self._spans.calculated.isdisjoint(layouts):
            for derived in self._spans.release(layouts):
                self.put(derived)

    def _put_window_result(self, batch: Batch) -> Receipt:
        """Put a result that others of the same instant may follow."""
        before, self._is_putting_windows = self._is_putting_windows, True
        try:
            return self.put(batch)
        finally:
            self._is_putting_windows = before

    def on_clock_step(self) -> None:
        """Let the time-window tags follow a clock step now, instead of at their next deadline."""
        self._advance_windows(self._clock.monotonic_ns())
        self._arm(not_before_ns=self._clock.monotonic_ns())

    def _advance_windows(self, now_ns: int) -> None:
        if self._windows is not None and not self.is_blocked():
            is_sure = not self._marks_time or self._clock.is_synchronised()
            for derived in self._windows.due(self._clock.wall_ns(), now_ns, is_sure=is_sure):
                self._put_window_result(derived)
            for derived in () if self._spans is None else self._spans.flush(self._clock.wall_ns(), now_ns):
                self.put(derived)

    def set_resettable_counters(self, counters: ResettableCounters) -> None:
        """Set the counters that clients of servers can reset; call after `set_calculated_tags`."""
        self.resettable_counters = counters
        if not self.is_blocked():
            for derived in self.resettable_counters.initial_values(
                self.image, self._clock.wall_ns(), self._clock.monotonic_ns()
            ):
                self.put(derived)

    def totals(self) -> list[Total]:
        """Return the state of the tags that use `prev`, for the other gateway of a pair."""
        return [] if self._virtual is None else list(self._virtual.totals(self._clock.monotonic_ns()))

    def adopt_totals(self, totals: Iterable[Total]) -> None:
        """Continue from the other gateway's totals."""
        if self._virtual is not None and (by_tag := {total.count.tag: total for total in totals}):
            for batch in self._virtual.adopt_totals(
                by_tag, self._clock.wall_ns(), self._clock.monotonic_ns()
            ):
                if not self.is_blocked():
                    self.put(batch)

    def counts(self) -> Iterator[Count]:
        """Yield the state to save for a restart: open outages, and calculated tags
        other than time windows.
        """
        yield from self.source_times.outages()
        if self._virtual is not None:
            yield from self._virtual.counts()

    def override(self, values: Mapping[str, OverrideValue]) -> None:
        """Override device values with `values`, keyed by device/tag, and release all other overrides.

        Each change is reported immediately as an event with the gateway's time.
        """
        self._manual_values = values
        overrides = self._overrides or Overrides()
        changes = overrides.set(values, self.image)
        overrides.unfreeze(self._frozen)
        self._overrides = overrides if values else None
        if self._virtual is not None:
            self._virtual.force(values)
        for change in changes:
            value, quality = change.shown
            event = Batch(
                layout=change.layout,
                values=(value,),
                quality=quality,
                columns=(change.column,),
                kind=Kind.EVENT,
                cause=Cause.EVENT,
                received_ns=self._clock.wall_ns(),
                monotonic_ns=self._clock.monotonic_ns(),
            )
            if self._marks_time and not self._clock.is_synchronised():
                self._mark_time(event)
            self._dispatch(event)
        if self._virtual is not None:
            for derived in self._virtual.propagate_overrides(
                self._clock.wall_ns(), self._clock.monotonic_ns()
            ):
                self.put(derived)

    def report_state(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """Return the reporting state of a point in a stream, or None if it has not been reported there."""
        states = (
            feed.reporter.report_state(column) for feed in self._feeds.get(layout, ()) if feed.name == stream
        )
        return next((state for state in states if state is not None), None)

    @property
    def position(self) -> tuple[int, int]:
        """The most recently assigned (epoch, seq)."""
        return (self._epoch, self._seq)

    def resend(self, stream: Stream) -> None:
        """Resend the current values of a stream, because some of its records were lost."""
        now_ns = self._clock.monotonic_ns()
        for layout, feed in self._feeds_by_stream.get(stream.name, ()):
            if feed.lane != stream.lane or layout in self.supplied:
                continue
            self._deadbands.record_repeat(layout, feed.reporter.columns)
            read = feed.reporter.snapshot(now_ns)
            batches = (
                self.image.snapshot(layout).told_again(feed.reporter.columns) if read is None else (read,)
            )
            for batch in batches:
                if read is None:  # the image keeps no time quality
                    self._mark_time(batch)
                self._emit(feed, batch)
            if feed.reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)

    def throttle(self, min_ns: Mapping[str, int]) -> None:
        """Throttle streams to one report per point every `min_ns[stream]`; 0 ends the throttling.

        Alarms and events are exempt.
        """
        now_ns = self._clock.monotonic_ns()
        for feeds in self._feeds.values():
            for feed in feeds:
                if feed.name in min_ns and feed.lane is not Priority.ALARM:
                    feed.reporter.throttle(min_ns[feed.name], now_ns)
                    self._schedule(feed)

    def take_throttled_count(self, streams: Collection[str]) -> int:
        """Return and reset the number of values of these streams that throttling has dropped."""
        count = 0
        for feeds in self._feeds.values():
            for feed in feeds:
                if feed.name in streams and feed.reporter.throttled_values:
                    count += feed.reporter.throttled_values
                    feed.reporter.throttled_values = 0
        return count

    # Implementation of `Sink`

    # a keyword-only default slows each call
    def put(self, batch: Batch, is_ordered: bool = False) -> Receipt:  # noqa: FBT001, FBT002
        """Number, journal and deliver a batch, and update the image.

        `is_ordered` means that `source_times` has already checked it.
        """
        if batch.is_message and batch.layout in self.messages.by_layout and self._message_parts is None:
            return self._put_message(batch)
        if batch.part is not None:
            if not batch.values:
                return self._end_scan(batch)
            self._read_in_parts.add(batch.layout)
        if (batch.source_time_ns is not None or batch.layout in self._timed) and not is_ordered:
            parts = self.source_times.process(batch)
            if parts is not None:
                return self._put_ordered(parts)
        if batch.time_quality:
            unsynchronised.copy_to_value_quality(batch)
        if self._marks_time and not self._clock.is_synchronised():
            self._unsynchronised_ns = self._clock.monotonic_ns()
            unsynchronised.mark(batch)
        block = self._expressions.get(batch.layout)
        if block is not None:
            block.apply(batch)
            batch.unlike = None
        if self._overrides is not None:
            if self._spans is not None and batch.layout.is_of_spans:
                self._spans.join.add(batch)  # the span has ended, although an override hides its result
            seen = self._overrides.apply(batch)
            if seen is None:
                return COMMITTED
            seen.is_late, seen.deadbands, batch = batch.is_late, batch.deadbands, seen
        return self._dispatch(batch)

    def _put_message(self, batch: Batch) -> Receipt:
        """Put a message, and pass it to its observers before the next one can change the image."""
        parts = self._message_parts = list[Batch]()
        try:
            receipt = self.put(batch)
        finally:
            self._message_parts = None
        late = self._late_calculation
        skipped = [
            column
            for part in parts
            if late is not None and part.layout is batch.layout and part.cause is Cause.HISTORY
            for column in (late.skipped(part) if part.is_late else part.columns or ())
        ]
        message = join_message(batch, parts, skipped)
        others = [other for observe in self.messages.by_layout[batch.layout] for other in observe(message)]
        if self._gathered is not None:
            self._gathered.others.update({id(other): other for other in others})
        return joint_receipt([receipt, *others])

    def _emit_row(self, feed: _ReportStream, rows: MessageRows, message: Message) -> list[Receipt]:
        row = rows.row(message)
        return [] if row is None else [self._emit(feed, row)]

    def _end_scan(self, empty: Batch) -> Receipt:
        """Complete the rows and calculated tags of a scan whose last part has no values."""
        if empty.part is not Part.LAST:
            return COMMITTED
        receipts = self._report(empty)
        if self._virtual is not None:
            receipts += [self.put(derived) for derived in self._virtual.after(empty)]
        receipts += [self.put(counted) for counted in self.resettable_counters.after(empty)]
        return joint_receipt(receipts)

    def _put_ordered(self, parts: list[Batch]) -> Receipt:
        return joint_receipt([self.put(part, is_ordered=True) for part in parts])

    def put_all(self, batches: Iterable[Batch]) -> Receipt:
        """Call `put` for the batches of one event loop iteration, and append them to the journal together."""
        gathered = self._gathered = _PendingReports()
        try:
            for batch in batches:
                self.put(batch)
        finally:
            self._gathered = None
            if gathered.reported:
                gathered.set_receipt(self._append(gathered.reported))
        receipt: Receipt = gathered if gathered.reported else COMMITTED
        if gathered.others:
            receipt = joint_receipt([receipt, *gathered.others.values()])
            gathered.others.clear()  # it may contain `gathered` itself
        return receipt

    def put_withheld(self, batch: Batch) -> Receipt:
        """Put an event that must not be sent before it is on disk, because a restart would put it again."""
        feeds = self._feeds.get(batch.layout, ())
        for feed in feeds:
            for outbox in feed.outboxes:
                if isinstance(outbox, Outbox) and feed.lane is not Priority.SPILLED:
                    outbox.withhold((self._epoch, self._seq + len(feeds)), self._journal.is_blocked)
        return self.put(batch)

    def delivered_streams(self, layout: Layout) -> list[str]:
        """Return the names of the journalled streams that deliver a layout to receivers."""
        return [feed.name for feed in self._feeds.get(layout, ()) if feed.outboxes and feed.lane is not None]

    def put_server_event(self, batch: Batch) -> Receipt:
        """Number and journal a batch that a server records for its own clients, without
        updating the image.
        """
        if self._marks_time and not self._clock.is_synchronised():
            unsynchronised.mark(batch)
        return joint_receipt(self._report(batch))

    def _dispatch(self, batch: Batch) -> Receipt:
        """Pass a batch to the image, the streams and the tags that are calculated from it."""
        if self._message_parts is not None:
            self._message_parts.append(batch)
        if batch.cause is Cause.HISTORY:  # historical values must not change the current state
            self.counters.batches += 1
            self.counters.values += len(batch.values)
            parts = *self._deadbands.release(batch), batch
            receipts = [receipt for part in parts for receipt in self._report(part)]
            if batch.is_late:
                notify_watchers(self.image.snapshot(batch.layout), batch)
                if self._late_calculation is not None:
                    receipts += [
                        self.put(derived) for derived in self._late_calculation.results(batch, self.image)
                    ]
            if self._spans is not None and batch.layout.is_of_spans:
                self._spans.join.add(batch)
            if self._windows is not None:  # completed windows may be reported again
                receipts.extend([self.put(derived) for derived in self._windows.after(batch)])
            return joint_receipt(receipts)
        reported: Batch | None = batch
        if batch.deadbands or batch.layout in self._deadbands.pending:
            reported = self._deadbands.select(batch, self.image.snapshot(batch.layout))
        self.image.update(batch)
        if self._frozen.is_active:
            self._mark_held(batch)
        counters = self.counters
        counters.batches += 1
        counters.values += len(batch.values)
        receipts = [] if reported is None else self._report(reported)
        if self._virtual is not None:
            receipts.extend([self.put(derived) for derived in self._virtual.after(batch)])
        if self.resettable_counters.blocks:
            receipts.extend([self.put(derived) for derived in self.resettable_counters.after(batch)])
        if self._windows is not None:
            receipts.extend([self._put_window_result(derived) for derived in self._windows.after(batch)])
            spans = self._spans
            if spans and spans.held and not (self._is_putting_windows or batch.layout in spans.calculated):
                receipts.extend([self.put(derived) for derived in spans.release()])
        return receipts[0] if len(receipts) == 1 else joint_receipt(receipts)

    def _report(self, batch: Batch) -> list[Receipt]:
        """Offer a batch to the reporter of each of its streams, and return the receipts."""
        receipts: list[Receipt] = []
        now_ns = self._clock.monotonic_ns()
        for feed in self._feeds.get(batch.layout, ()):
            out = feed.reporter.offer(batch, now_ns)
            if out is not None:
                receipts.append(self._emit(feed, out))
            if feed.reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)
        batch.unlike = None  # no longer needed, and would keep old values in memory
        return receipts

    def is_blocked(self) -> bool:
        """Return whether the journal applies backpressure."""
        if self._journal.is_blocked():
            return True
        self._frozen.paused_ns = None  # the caller can proceed, so a slow disk is not taken for a pause
        return False

    def commit_soon(self) -> None:
        """Commit pending batches without waiting for the commit interval."""
        self._journal.commit_soon()

    def hold(self) -> None:
        """Pause continuous polling while urgent work is in progress. Pair each call with `release`."""
        self._urgent += 1
        self._held_ns = self._clock.monotonic_ns()
        self.pace.on_command(self._held_ns)

    def release(self) -> None:
        """End a pause that `hold` started."""
        self._urgent -= 1

    def is_hurried(self) -> bool:
        """Return whether a `hold` is active. It expires quickly, so that a slow disk cannot stop polling."""
        return self._urgent > 0 and self._clock.monotonic_ns() - self._held_ns < HOLD_NS_MAX

    def pause_ns(self) -> int:
        """Return how long a continuous scan should pause before it repeats."""
        return self.pace.pause_ns()

    def pauses_ns(self, scans: int) -> Sequence[int]:
        """Return the pause for each of `scans` continuous scans that ended together."""
        return self.pace.pauses_ns(scans)

    def on_commit(self, lane: Priority, callback: Callable[[], None]) -> None:
        """Call back once everything put so far is on disk."""
        gathered = self._gathered
        receipt = gathered if gathered is not None and gathered.reported else None
        (receipt or self._receipts.get(lane, COMMITTED)).on_commit(callback)

    # Timers

    def each_second(self) -> None:
        """Publish values that have become stale, and those that need a record with the gateway's time."""
        wall_ns, now_ns, is_blocked = self._clock.wall_ns(), self._clock.monotonic_ns(), self.is_blocked()
        for batch in self.staleness.due(self.image, now_ns):
            if batch.layout in self._timed:
                self.source_times.process(batch)
            self._mark_time(batch)
            self.image.update(batch)  # calculated tags and windows track the age of their inputs themselves
            if batch.columns is not None and batch.layout in self._read_in_parts:
                self._report_stale_part(batch, wall_ns, now_ns)
            elif is_blocked:  # no timer sends a deferred report or checks a calculated tag
                self._report_quality(msgspec.structs.replace(batch, kind=Kind.EVENT), wall_ns, now_ns)
            else:
                self._report(batch)
        if is_blocked:
            self._change_qualities(self._frozen.mark(self._unpolled(), wall_ns, now_ns), wall_ns, now_ns)
            for change in self._frozen.unread(self._current(), now_ns):
                batch = change.for_receivers(wall_ns, now_ns)
                self._mark_time(batch)
                self._report(batch)
            return
        restored = self._frozen.restore(self._unpolled(), now_ns, self.offline_reason)
        self._change_qualities(restored, wall_ns, now_ns)
        for batch in list(self.source_times.due()):
            self._mark_time(batch)
            self._dispatch(batch)

    def _report_stale_part(self, batch: Batch, wall_ns: int, now_ns: int) -> None:
        """Report some stale values of a layout. Calculated tags and windows know only the layout's age."""
        batch.part = Part.NAMED
        self._report_quality(batch, wall_ns, now_ns)
        if self._windows is not None:
            now = msgspec.structs.replace(batch, received_ns=wall_ns, monotonic_ns=now_ns, is_repeated=True)
            for derived in self._windows.after(now):
                self.put(derived)

    def _mark_held(self, batch: Batch) -> None:
        layout = batch.layout
        if not (layout.is_of_spans or layout in self.supplied or self.staleness.covers(layout)):
            for part in self._frozen.mark_held(
                self.image.snapshot(layout), batch, self._clock.monotonic_ns()
            ):
                self.image.update(part)

    def _unpolled(self) -> Iterator[Snapshot]:
        """Return the current values without an age limit."""
        return (snapshot for snapshot in self._current() if not self.staleness.covers(snapshot.layout))

    def _current(self) -> Iterator[Snapshot]:
        """Yield the values that describe the present. Records and finished spans are facts of the past."""
        for snapshot in self.image.snapshots():
            layout = snapshot.layout
            if not (layout.is_of_spans or layout in self.supplied):
                yield snapshot

    def _change_qualities(self, changes: Iterable[QualityChange], wall_ns: int, now_ns: int) -> None:
        for change in changes:
            for part in change.for_image():
                self.image.update(part)
            batch = change.for_receivers(wall_ns, now_ns)
            self._mark_time(batch)
            self._report_quality(batch, wall_ns, now_ns)
            if self._windows is not None:
                for derived in self._windows.after(batch):
                    self.put(derived)

    def _report_quality(self, batch: Batch, wall_ns: int, now_ns: int) -> None:
        """Report values whose quality has changed without a reading, and the tags calculated from them."""
        self._deadbands.record_repeat(batch.layout, batch.columns)
        self._report(batch)
        if self._virtual is not None:
            for derived in self._virtual.requalify(batch, wall_ns, now_ns):
                derived.is_repeated, derived.part = True, batch.part
                self.put(derived)

    def _mark_time(self, batch: Batch) -> None:
        """Mark a time of the unsynchronised clock, also if it is repeated after the synchronisation."""
        if self._marks_time and not self._clock.is_synchronised():
            self._unsynchronised_ns = self._clock.monotonic_ns()
        elif batch.monotonic_ns > self._unsynchronised_ns:
            return
        unsynchronised.mark(batch)

    def on_deadline(self, now_ns: int) -> None:
        """Emit the heartbeats, deferred changes and calculated tags that are due."""
        heap = self._heap
        if self._virtual is not None and self._virtual.deadline_ns() <= now_ns and not self.is_blocked():
            for derived in self._virtual.due(self._clock.wall_ns(), now_ns):
                self.put(derived)
        if self._windows is not None and self._windows.deadline_ns() <= now_ns:
            self._advance_windows(now_ns)
        while heap and heap[0][0] <= now_ns:
            _due_ns, _order, feed = heapq.heappop(heap)
            feed.deadlines.pop()
            feed.scheduled_ns = feed.deadlines[-1] if feed.deadlines else _NEVER_NS
            if not self._journal.is_blocked():
                out = feed.reporter.due(now_ns)
                if out is not None:
                    self._deadbands.record_repeat(out.layout, out.columns)
                    self._emit(feed, out)
                self._schedule(feed, not_before_ns=now_ns + 1)
            else:
                self._schedule(feed, not_before_ns=now_ns + _BLOCKED_WAIT_NS)
        self._arm(not_before_ns=now_ns + 1)

    def _arm(self, *, not_before_ns: int = 0) -> None:
        """Schedule `on_deadline` for the earliest deadline."""
        due_ns = self._heap[0][0] if self._heap else None
        for calculated in (self._virtual, self._windows):
            if calculated is not None:
                wait_ns = _BLOCKED_WAIT_NS if self.is_blocked() else 0
                next_ns = max(calculated.deadline_ns(), not_before_ns + wait_ns)
                due_ns = next_ns if due_ns is None else min(due_ns, next_ns)
        self._set_alarm(due_ns)

    def _schedule(self, feed: _ReportStream, *, not_before_ns: int = 0) -> None:
        """Schedule a check of the stream at its deadline, unless an earlier check is already scheduled."""
        check_ns = max(feed.reporter.deadline_ns, not_before_ns)
        if check_ns >= feed.scheduled_ns:
            return
        feed.scheduled_ns = check_ns
        feed.deadlines.append(check_ns)
        self._pushes += 1
        heapq.heappush(self._heap, (feed.scheduled_ns, self._pushes, feed))
        if self._heap[0][2] is feed:
            self._arm()

    def _emit(self, feed: _ReportStream, batch: Batch) -> Receipt:
        if batch.read_ns is not None:
            return joint_receipt([self._emit(feed, part) for part in split_by_read_time(batch)])
        if feed.lane is None:
            for subscriber in feed.outboxes:
                subscriber.offer(batch, feed.name)
            return COMMITTED
        self._seq += 1
        batch.epoch = self._epoch
        batch.seq = self._seq
        gathered = self._gathered
        if gathered is not None:
            gathered.reported.append((feed, batch))
            return gathered
        self._receipts[feed.lane] = receipt = self._journal.append(((batch, feed.name),), lane=feed.lane)
        self.counters.records += 1
        self.counters.values_reported += len(batch.values)
        for outbox in feed.outboxes:
            outbox.offer(batch, feed.name)
        return receipt

    def _append(self, reported: Sequence[tuple[_ReportStream, Batch]]) -> Receipt:
        """Append the collected reports to the journal, with one call per lane, and offer them to the
        outboxes.
        """
        lanes: dict[Priority, list[tuple[Batch, str]]] = {}
        for feed, batch in reported:
            assert feed.lane is not None
            lanes.setdefault(feed.lane, []).append((batch, feed.name))
        receipts: list[Receipt] = []
        for lane, batches in lanes.items():
            self._receipts[lane] = receipt = self._journal.append(batches, lane=lane)
            receipts.append(receipt)
        counters = self.counters
        counters.records += len(reported)
        for feed, batch in reported:
            counters.values_reported += len(batch.values)
            for outbox in feed.outboxes:
                outbox.offer(batch, feed.name)
        return joint_receipt(receipts)
