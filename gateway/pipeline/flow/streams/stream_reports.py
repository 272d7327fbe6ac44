"""Runs the reporters of the hub's streams, for new batches and at their deadlines."""

from __future__ import annotations

import enum
import heapq
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.point import Layout, Priority
from gateway.core.ports import Receipt
from gateway.core.quality import as_possible_repeat
from gateway.pipeline.flow.reporting.batch_rows import split_by_read_time
from gateway.pipeline.flow.reporting.deadbands import deadband_of
from gateway.pipeline.flow.reporting.event_deadbands import EventDeadbands
from gateway.pipeline.flow.reporting.event_heartbeats import EventHeartbeats
from gateway.pipeline.flow.reporting.report import (
    PointReportState,
    Reporter,
    ReportOn,
    ReportPolicy,
)
from gateway.pipeline.flow.scans.scan_rows import PARTS_STREAM, PartReporter, RowReporter, UnfinishedRows
from gateway.pipeline.flow.scans.scan_throttle import ScanThrottle
from gateway.pipeline.flow.streams.ended_recording import Feeds, end_marks, is_recorded
from gateway.pipeline.flow.streams.messages import Message, MessageObservers, MessageRows
from gateway.pipeline.flow.streams.quiet_values import Repetitions
from gateway.pipeline.flow.streams.sequencer import Journal, Sequencer
from gateway.pipeline.flow.streams.stream import NEVER_NS, ReportStream, Stream, Subscriber
from gateway.pipeline.flow.times.unsynchronised import restore_device_marks
from gateway.pipeline.flow.values.device_states import confirm_states

if TYPE_CHECKING:
    from gateway.pipeline.flow.hub import Hub
    from gateway.pipeline.flow.reporting.bends import BendReporter

BLOCKED_WAIT_NS: Final = 1_000_000_000  # retry interval for heartbeats while the journal is blocked


class ResendScope(enum.Enum):
    """The current values that a resend includes. It never includes those of a `records` section."""

    ALL = enum.auto()  # some reports were lost
    LAST_VALUES = enum.auto()  # omits time windows, and tags that the next scan reports anyway
    NO_EVENTS = enum.auto()  # also omits messages and their calculated results, which may be events
    STATES = enum.auto()  # also omits rows


def _new_reporter(
    layout: Layout, policy: ReportPolicy, columns: tuple[int, ...] | None
) -> Reporter | BendReporter:
    if policy.is_row:
        return RowReporter(layout, policy=policy, columns=columns)
    if policy.on is not ReportOn.BEND:
        return Reporter(layout, policy=policy, columns=columns)
    from gateway.pipeline.flow.reporting.bends import BendReporter  # imported only when used

    return BendReporter(layout, policy=policy, columns=columns)


class StreamReports:
    """The reporters of all streams. Their reports go to the sequencer."""

    def __init__(
        self,
        hub: Hub,
        *,
        clock: Clock,
        journal: Journal,
        sequencer: Sequencer,
        deadbands: EventDeadbands,
        messages: MessageObservers,
        pace: ScanThrottle,
    ) -> None:
        self._hub = hub
        self._clock = clock
        self._journal = journal
        self._sequencer = sequencer
        self._deadbands = deadbands
        self._messages = messages
        self._pace = pace
        self.feeds: dict[Layout, tuple[ReportStream, ...]] = {}
        self._feeds_by_stream: dict[str, list[tuple[Layout, ReportStream]]] = {}
        self.heap: list[tuple[int, int, ReportStream]] = []
        self.unfinished_rows: Final = UnfinishedRows()
        self._pushes = 0
        self._history = ""
        self._repetitions = Repetitions()

    def connect(self, streams: Iterable[tuple[Stream, Sequence[Subscriber]]], history: str = "") -> None:
        """Replace the streams and their subscribers. Unchanged reporters keep their state.

        `history` is the stream that records the end of values which leave the journal, if there is one.
        """
        previous = {
            (feed.name, feed.lane, layout): feed for layout, old in self.feeds.items() for feed in old
        }
        feeds: dict[Layout, list[ReportStream]] = {}
        self.unfinished_rows.streams.clear()
        self.unfinished_rows.on_change()
        for stream, outboxes in streams:
            for layout, columns in stream.columns.items():
                before = previous.get((stream.name, stream.lane, layout))
                if before is not None and before.reporter.reports(stream.policy, columns):
                    reporter = before.reporter
                elif MessageRows.applies(stream.policy, columns) and layout in self._messages.layouts:
                    reporter = MessageRows(layout, policy=stream.policy, columns=columns)
                else:
                    reporter = _new_reporter(layout, stream.policy, columns)
                    if stream.policy.heartbeat_ns:
                        self._add_event_heartbeats(reporter, layout, stream.policy.heartbeat_ns)
                feeds.setdefault(layout, []).append(ReportStream(stream, reporter, outboxes))
                if isinstance(reporter, RowReporter):
                    self._connect_rows(layout, feeds[layout][-1], reporter)
                of_parts: type[Reporter] = PartReporter
                if isinstance(reporter, MessageRows):
                    self._messages.add(layout, partial(self._emit_row, feeds[layout][-1], reporter))
                    of_parts = Reporter  # the history also needs the changes of quality
                if not stream.is_held and (stream.policy.keeps_parts or of_parts is Reporter):
                    reporter = of_parts(layout, policy=ReportPolicy(), columns=columns)
                    parts = msgspec.structs.replace(stream, name=PARTS_STREAM)
                    feeds[layout].append(ReportStream(parts, reporter, ()))
        self._history = history
        self._record_ends(feeds, history)
        self.feeds = {layout: tuple(layout_feeds) for layout, layout_feeds in feeds.items()}
        self._feeds_by_stream = {}
        for layout, layout_feeds in self.feeds.items():
            for feed in layout_feeds:
                self._feeds_by_stream.setdefault(feed.name, []).append((layout, feed))
        subscribers = [
            outbox
            for layout_feeds in self.feeds.values()
            for feed in layout_feeds
            for outbox in feed.outboxes
        ]
        self._pace.windows = tuple(dict.fromkeys(subscribers))
        self.heap = []
        for layout_feeds in self.feeds.values():
            for feed in layout_feeds:
                if feed.reporter.deadline_ns != NEVER_NS:
                    self._schedule(feed)

    def disconnect_held(self) -> None:
        """Stop recording the held streams."""
        for layout, feeds in self.feeds.items():
            for feed in feeds:
                if feed.is_held:
                    feed.lane = None  # deadlines and messages still reach it
            self.feeds[layout] = tuple(feed for feed in feeds if not feed.is_held)

    def _record_ends(self, feeds: Feeds, history: str) -> None:
        for feed, mark in end_marks(self.feeds, feeds, self._hub.image, self._clock) if history else ():
            self._hub.mark_time(mark)
            ending = Stream(history, ReportPolicy(), feed.lane, {})
            self._sequencer.emit(ReportStream(ending, feed.reporter, ()), mark)

    def repeat_in_history(self, previous_ns: int) -> None:
        """Record the current values in the history alone. `previous_ns` is the time of the previous call."""
        self._repeat(self.feeds, previous_ns)

    def repeat_scans(self, layouts: Collection[Layout] | None, since_ns: int) -> list[Layout]:
        """Like `repeat_in_history`, for the polled layouts that were read since a monotonic time.

        Return the other polled ones. None stands for all layouts, right after a step of the clock. Reported
        values without a device time are then recorded too, because no reading may follow.
        """
        image, read, unread = self._hub.image, list[Layout](), list[Layout]()
        for layout in self.feeds if layouts is None else layouts:
            if layout in self.feeds and image.has(layout) and self._is_polled(layout):
                times = image.snapshot(layout).monotonic_ns
                newest_ns = times if isinstance(times, int) else max(times)
                (read if newest_ns >= since_ns else unread).append(layout)
            elif layouts is None and image.has(layout) and self._history:
                now, corrected_ns = (
                    (self._clock.wall_ns(), self._clock.monotonic_ns()),
                    self._hub.unsynchronised_ns,
                )
                columns = self._repetitions.follow_step(
                    image.snapshot(layout), now, corrected_ns=corrected_ns
                )
                self._repeat([layout], since_ns, only=columns)
        self._repeat(read, since_ns)
        return unread

    def _repeat(self, layouts: Iterable[Layout], previous_ns: int, only: set[int] | None = None) -> None:
        for layout in layouts if self._history else ():
            feeds = self.feeds[layout]
            if layout.is_of_spans or layout.is_inner or layout in self._hub.supplied:
                continue
            before_ns, done = None if self._is_polled(layout) else previous_ns, set[int]()
            for feed in filter(is_recorded, feeds) if self._hub.image.has(layout) else ():
                columns = set(feed.reporter.columns) - done
                done |= columns
                stream = ReportStream(Stream(self._history, ReportPolicy(), feed.lane, {}), feed.reporter, ())
                for batch in self._repetitions.batches(
                    self._hub.image.snapshot(layout),
                    columns if only is None else columns & only,
                    received_before_ns=before_ns,
                ):
                    self._hub.mark_time(batch)
                    self._sequencer.emit(stream, batch)

    def _connect_rows(self, layout: Layout, feed: ReportStream, rows: RowReporter) -> None:
        previous = [old.reporter for old in self.feeds.get(layout, ())]
        if rows not in previous:
            has_had_parts = layout in self._hub.read_in_parts
            rows.continue_scan(previous, self._clock.monotonic_ns(), has_had_parts=has_had_parts)
        rows.emit, rows.is_polled = partial(self._sequencer.emit, feed), self._is_polled
        if feed.lane in {Priority.NORMAL, Priority.ALARM} and not feed.is_held:  # otherwise none is durable
            rows.on_change = partial(self.unfinished_rows.update, feed.name, rows)
            rows.on_change()

    def _is_polled(self, layout: Layout) -> bool:
        return self._hub.staleness.covers(layout)

    def _add_event_heartbeats(
        self, reporter: Reporter | BendReporter, layout: Layout, period_ns: int
    ) -> None:
        """Let a reporter repeat current values. Records and time windows are facts, which are sent once."""
        if self._hub.image.has(layout) and not layout.is_of_spans and layout not in self._hub.supplied:
            snapshot, now_ns = self._hub.image.snapshot(layout), self._clock.monotonic_ns()
            reporter.repeat_events(
                EventHeartbeats(
                    snapshot,
                    reporter.columns,
                    period_ns=period_ns,
                    now_ns=now_ns,
                    unsynchronised_ns=lambda: self._hub.unsynchronised_ns,
                )
            )

    def report(self, batch: Batch) -> list[Receipt]:
        """Offer a batch to the reporter of each of its streams, and return the receipts."""
        if batch.is_repeated and batch.cause is BatchCause.INTEGRITY and self._history:
            self._repetitions.record_quality_change(batch)
        receipts: list[Receipt] = []
        now_ns = self._clock.monotonic_ns()
        for feed in self.feeds.get(batch.layout, ()):
            out = feed.reporter.offer(batch, now_ns)
            if out is not None:
                receipts.append(self._sequencer.emit(feed, out))
            if feed.reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)
        batch.unlike = None  # no longer needed, and would keep old values in memory
        return receipts

    def _emit_row(self, feed: ReportStream, rows: MessageRows, message: Message) -> list[Receipt]:
        row = rows.row(message)
        return [] if row is None else [self._sequencer.emit(feed, row)]

    def abandon_scans(self, layouts: Iterable[Layout] | None = None) -> None:
        """Emit the rows of the unfinished scans of `layouts`, or of all, after their links have stopped."""
        for layout in self.feeds if layouts is None else self._with_calculated(list(layouts)):
            for feed in self.feeds.get(layout, ()):
                if isinstance(feed.reporter, RowReporter):
                    feed.reporter.abandon_scan(self._clock.monotonic_ns())

    def _with_calculated(self, layouts: list[Layout]) -> list[Layout]:
        """Add the layouts that are calculated from the parts of these."""
        in_parts, plan = self._hub.read_in_parts.intersection(layouts), self._hub.calculated_plan
        if plan is None or not in_parts:
            return layouts
        names = {point.shown.point.name for point in plan.points if point.sources & in_parts}
        return layouts + [layout for layout in plan.layouts if layout.points[0].name in names]

    def devices_with_long_rows(self) -> list[str]:
        """Return the polled devices whose rows are assembled in memory from the parts of a scan."""
        return sorted(
            {
                layout.device
                for layout in filter(self._is_polled, self._hub.read_in_parts)
                for feed in self.feeds.get(layout, ())
                if isinstance(feed.reporter, RowReporter) and feed.reporter.has_long_scans
            }
        )

    def needs_scan(self, layout: Layout, column: int) -> bool:
        """Return whether a stream of whole scans has withheld a named read of this column's layout."""
        reporters = (feed.reporter for feed in self.feeds.get(layout, ()))
        return any(isinstance(reporter, Reporter) and reporter.needs_scan(column) for reporter in reporters)

    def report_state(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """Return the reporting state of a point in a stream, or None if it has not been reported there."""
        states = (
            feed.reporter.report_state(column) for feed in self.feeds.get(layout, ()) if feed.name == stream
        )
        return next((state for state in states if state is not None), None)

    def deferred_columns(self, layout: Layout) -> set[int]:
        """Return the columns of a layout for which any stream has deferred a report."""
        return {column for feed in self.feeds.get(layout, ()) for column in feed.reporter.deferred_columns()}

    def resend(self, stream: Stream, scope: ResendScope = ResendScope.ALL) -> None:
        """Resend the current values of a stream, with their own times and qualities."""
        now_ns = self._clock.monotonic_ns()
        omits_events = scope in {ResendScope.NO_EVENTS, ResendScope.STATES}
        omitted: Collection[Layout] = self._event_layouts() if omits_events else ()
        for layout, feed in self._feeds_by_stream.get(stream.name, ()):
            if (
                feed.lane != stream.lane
                or layout in omitted
                or not self._is_in_scope(layout, stream.policy, scope)
            ):
                continue
            reporter = feed.reporter
            # After a loss, the history may lack the values too.
            is_copy = (
                scope is not ResendScope.ALL and isinstance(reporter, Reporter) and reporter.is_up_to_date
            )
            self._deadbands.record_repeat(layout, reporter.columns)
            for batch in self._current_batches(layout, reporter, now_ns):
                batch.is_copy |= is_copy
                self._confirm_states(batch)
                self._sequencer.emit(feed, batch)
            if reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)

    def has_events(self, stream: Stream) -> bool:
        """Return whether a stream has values of messages, or results that are calculated only from them."""
        return bool(self._event_feeds(stream))

    def restore_events(self, stream: Stream, before_ns: int) -> None:
        """Resend the last of these values, as possible repeats, if they arrived before a monotonic time."""
        for layout, feed in self._event_feeds(stream):
            for batch in self._batches_from_image(layout, feed.reporter.columns):
                if batch.monotonic_ns < before_ns and any(value is not None for value in batch.values):
                    batch.is_copy = True
                    batch.quality = tuple(
                        quality if value is None or time_ns is not None else as_possible_repeat(quality)
                        for _, value, quality, time_ns in batch.rows()
                    )
                    self._sequencer.emit(feed, batch)

    def lacks_events(self, stream: Stream) -> bool:
        """Return whether `restore_events` omits something: a record, or a tag that has no value."""
        feeds = self._feeds_by_stream.get(stream.name, ())
        if any(layout in self._hub.supplied for layout, _ in feeds):
            return True
        for layout, feed in self._event_feeds(stream):
            columns = list(feed.reporter.columns)
            batches = self._batches_from_image(layout, columns) if self._hub.image.has(layout) else ()
            if sum(value is not None for batch in batches for value in batch.values) < len(columns):
                return True
        return False

    def _event_feeds(self, stream: Stream) -> list[tuple[Layout, ReportStream]]:
        events = self._event_layouts()
        return [
            (layout, feed)
            for layout, feed in (self._feeds_by_stream.get(stream.name, ()) if events else ())
            if feed.lane == stream.lane
            and layout in events
            and self._is_in_scope(layout, stream.policy, ResendScope.LAST_VALUES)
        ]

    def resend_points(self, stream: Stream, names: Collection[str]) -> None:
        """Like `resend`, for the points with these names."""
        for layout, feed in self._feeds_by_stream.get(stream.name, ()):
            reporter = feed.reporter
            columns = [column for column in reporter.columns if layout.points[column].name in names]
            if not columns or feed.lane != stream.lane or layout in self._hub.supplied:
                continue
            if self._is_polled(layout) and any(deadband_of(layout, column) for column in columns):
                # The deadband must start from what is sent, and a reporter restarts only as a whole.
                self._deadbands.record_repeat(layout, reporter.columns)
                batches = self._current_batches(layout, reporter, self._clock.monotonic_ns())
            else:
                self._deadbands.record_repeat(layout, columns)
                batches = self._batches_from_image(layout, columns)
            for batch in batches:
                self._confirm_states(batch)
                self._sequencer.emit(feed, batch)
            if reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)

    def _confirm_states(self, batch: Batch) -> None:
        if self._hub.image.has(batch.layout):
            snapshot = self._hub.image.snapshot(batch.layout)
            confirm_states(batch, snapshot, self._clock.wall_ns(), self._hub.clock_quality())

    def _is_in_scope(self, layout: Layout, policy: ReportPolicy, scope: ResendScope) -> bool:
        if layout in self._hub.supplied:
            return False
        if scope is ResendScope.ALL:
            return True
        if layout.is_of_spans or (policy.on is ReportOn.SCAN and self._is_polled(layout)):
            return False
        return scope is not ResendScope.STATES or not policy.is_row

    def _event_layouts(self) -> set[Layout]:
        """Return the layouts of messages and records, and those that are calculated only from them."""
        events = {*self._messages.layouts, *self._hub.supplied}
        if events and (plan := self._hub.calculated_plan) is not None:
            names = {tag.shown.point.name for tag in plan.points if tag.sources and tag.sources <= events}
            events.update(layout for layout in plan.layouts if layout.points[0].name in names)
        return events

    def _current_batches(self, layout: Layout, reporter: Reporter | BendReporter, now_ns: int) -> list[Batch]:
        """Return a reporter's current values, with one batch for each time of receipt, oldest first."""
        if (read := reporter.snapshot(now_ns)) is not None:
            return [read] if read.read_ns is None else list(split_by_read_time(read))
        return self._batches_from_image(layout, reporter.columns)

    def _batches_from_image(self, layout: Layout, columns: Iterable[int]) -> list[Batch]:
        batches = list(self._hub.image.snapshot(layout).current_batches(columns))
        for batch in batches:  # the image keeps no time quality
            restore_device_marks(batch)
            self._hub.mark_time(batch)
        return sorted(batches, key=lambda batch: batch.monotonic_ns)

    def throttle(self, min_ns: Mapping[str, int]) -> None:
        """Throttle streams to one report per point every `min_ns[stream]`; 0 ends the throttling.

        Alarms and events are exempt.
        """
        now_ns = self._clock.monotonic_ns()
        for feeds in self.feeds.values():
            for feed in feeds:
                if feed.name in min_ns and feed.lane is not Priority.ALARM:
                    feed.reporter.throttle(min_ns[feed.name], now_ns)
                    self._schedule(feed)

    def take_throttled_count(self, streams: Collection[str]) -> int:
        """Return and reset the number of values of these streams that throttling has dropped."""
        count = 0
        for feeds in self.feeds.values():
            for feed in feeds:
                if feed.name in streams and feed.reporter.throttled_values:
                    count += feed.reporter.throttled_values
                    feed.reporter.throttled_values = 0
        return count

    def emit_due(self, now_ns: int) -> None:
        """Emit the heartbeats and deferred changes that are due.

        Heartbeats wait while the journal is blocked. Deferred changes do not, because the first scan after
        the pause would replace them. A stream has at most one for each point, so the records are bounded.
        Their records also carry the stream's due heartbeats.
        """
        heap = self.heap
        while heap and heap[0][0] <= now_ns:
            _due_ns, _order, feed = heapq.heappop(heap)
            feed.deadlines.pop()
            feed.scheduled_ns = feed.deadlines[-1] if feed.deadlines else NEVER_NS
            if not self._journal.is_blocked() or feed.reporter.deferred_columns():
                out = feed.reporter.due(now_ns)
                if out is not None:
                    self._deadbands.record_repeat(out.layout, out.columns)
                    if out.kind is BatchKind.SNAPSHOT:
                        self._confirm_states(out)
                    self._sequencer.emit(feed, out)
                self._schedule(feed, not_before_ns=now_ns + 1)
            else:
                self._schedule(feed, not_before_ns=now_ns + BLOCKED_WAIT_NS)

    def _schedule(self, feed: ReportStream, *, not_before_ns: int = 0) -> None:
        """Schedule a check of the stream at its deadline, unless an earlier check is already scheduled."""
        check_ns = max(feed.reporter.deadline_ns, not_before_ns)
        if check_ns >= feed.scheduled_ns:
            return
        feed.scheduled_ns = check_ns
        feed.deadlines.append(check_ns)
        self._pushes += 1
        heapq.heappush(self.heap, (feed.scheduled_ns, self._pushes, feed))
        if self.heap[0][2] is feed:
            self._hub.arm()
