"""Where every batch passes: image, report by exception, sequence, journal and live windows together."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from gateway.core.batch import Batch, Cause, Kind
from gateway.core.clock import Clock
from gateway.core.point import Layout, Priority
from gateway.core.ports import Receipt
from gateway.pipeline.flow import unsynchronised
from gateway.pipeline.flow.counters import Count
from gateway.pipeline.flow.expressions import BlockExpressions
from gateway.pipeline.flow.image import Image
from gateway.pipeline.flow.late_events import LateCalculation, notify_watchers
from gateway.pipeline.flow.overrides import Overrides, Shown
from gateway.pipeline.flow.reading_pace import ReadingPace, Window
from gateway.pipeline.flow.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.report import (
    PointReportState,
    Reporter,
    ReportOn,
    ReportPolicy,
    split_by_read_time,
)
from gateway.pipeline.flow.resettable_counters import ResettableCounters
from gateway.pipeline.flow.source_times import SourceTimes
from gateway.pipeline.flow.staleness import Staleness
from gateway.pipeline.flow.virtual import VirtualTags
from gateway.pipeline.flow.virtual_plan import VirtualPlan

if TYPE_CHECKING:
    from gateway.pipeline.flow.bends import BendReporter

HURRY_NS_MAX: Final = 20_000_000
_BLOCKED_WAIT_NS: Final = 1_000_000_000  # how soon reports that are due look again whether storage takes them
_NEVER_NS: Final = 1 << 63


class Journal(Protocol):
    """The part of the journal that the hub writes to."""

    def append(self, batches: Sequence[tuple[Batch, str]], *, lane: Priority) -> Receipt:
        """Take numbered batches, each with its stream; they are committed with the next group."""
        ...

    def is_blocked(self) -> bool:
        """Whether nothing more may be appended for now."""
        ...

    def commit_soon(self) -> None:
        """Commit what waits without waiting for the interval."""
        ...


class Subscriber(Window, Protocol):
    """Who is told of what is reported: an outbox, or a bridge."""

    def offer(self, batch: Batch, stream: str) -> None:
        """A batch was reported."""
        ...


class Windows(Protocol):
    """Tags over time, of sites that have them."""

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Note what was read; what ends with it."""
        ...

    def due(self, wall_ns: int, monotonic_ns: int, *, is_sure: bool) -> Iterator[Batch]:
        """What is to be told now. `is_sure`: the clock on the wall follows a reference."""
        ...

    def deadline_ns(self) -> int:
        """When `due` has something to do."""
        ...


class Stream(msgspec.Struct, frozen=True):
    """Points reported under one policy into one lane; a publish rule has one stream in each lane."""

    name: str
    policy: ReportPolicy
    lane: Priority | None  # None: it is told, and neither numbered nor kept
    columns: Mapping[Layout, tuple[int, ...]]  # what of each layout is in it


def _new_reporter(
    layout: Layout, policy: ReportPolicy, columns: tuple[int, ...] | None
) -> Reporter | BendReporter:
    if policy.on is not ReportOn.BEND:
        return Reporter(layout, policy=policy, columns=columns)
    from gateway.pipeline.flow.bends import BendReporter  # for sites that use it

    return BendReporter(layout, policy=policy, columns=columns)


class _ReportStream:
    """One layout of one stream."""

    __slots__ = ("lane", "looks", "name", "outboxes", "reporter", "scheduled_ns")

    def __init__(
        self, stream: Stream, reporter: Reporter | BendReporter, outboxes: Sequence[Subscriber]
    ) -> None:
        self.name = stream.name
        self.lane = stream.lane
        self.reporter = reporter
        self.outboxes = tuple(outboxes)
        self.looks: list[int] = []  # its times in the heap, the soonest last; never one later than another
        self.scheduled_ns = _NEVER_NS  # the soonest


class _Gathered:
    """What `put_all` reports, and its receipt: nothing counts as committed before the journal has it."""

    __slots__ = ("_callbacks", "_receipt", "reported")

    def __init__(self) -> None:
        self.reported: list[tuple[_ReportStream, Batch]] = []
        self._receipt: Receipt | None = None
        self._callbacks: list[Callable[[], None]] = []

    def is_committed(self) -> bool:
        return self._receipt is not None and self._receipt.is_committed()

    def on_commit(self, callback: Callable[[], None]) -> None:
        if self._receipt is None:
            self._callbacks.append(callback)
        else:
            self._receipt.on_commit(callback)

    def settle(self, receipt: Receipt) -> None:
        self._receipt = receipt
        for callback in self._callbacks:
            receipt.on_commit(callback)


class Counters:
    """What passed since start."""

    __slots__ = ("batches", "records", "values", "values_reported")

    def __init__(self) -> None:
        self.batches = 0  # put by drivers
        self.values = 0
        self.records = 0  # journaled and offered to uplinks
        self.values_reported = 0


class Hub:
    """The bus of the gateway is this function call. Implements `Sink`.

    One sequencer numbers batches before they fork to the live windows and the journal. Numbers are
    never reused within an epoch, and the epoch is on disk before the first of them.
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
        """`set_alarm(deadline_ns)` asks to call `on_deadline` at that monotonic time.

        `marks_time`: our times are doubted while the clock is not synchronised.

        `busy_ns()`: as for `ReadingPace`.
        """
        self._clock = clock
        self._marks_time = marks_time
        self._journal = journal
        self._epoch: Final = epoch
        self._seq = 0
        self._set_alarm = set_alarm
        self._feeds: dict[Layout, tuple[_ReportStream, ...]] = {}
        self._expressions: dict[Layout, BlockExpressions] = {}
        self._virtual: VirtualTags | None = None
        self._late_calculation: LateCalculation | None = None
        self._windows: Windows | None = None
        self.tallies = ResettableCounters()
        self._overrides: Overrides | None = None
        self._by_people: Mapping[str, Shown] = {}  # what they say
        self.pace: Final = ReadingPace(clock, busy_ns)
        self._urgent = 0
        self._held_ns = 0
        self._heap: list[tuple[int, int, _ReportStream]] = []
        self._pushes = 0
        self._receipts: dict[Priority, Receipt] = {}  # the newest of each lane
        self._gathered: _Gathered | None = None  # during `put_all`
        self.source_times: Final = SourceTimes(clock)
        self.report_clock: Final = self.source_times.report_clock  # see `gateway.client.device_clock`
        self._timed: Final = self.source_times.timelines
        self.staleness = Staleness({})
        self.image = image
        self.counters: Final = Counters()

    def connect(self, streams: Iterable[tuple[Stream, Sequence[Subscriber]]], image: Image) -> None:
        """Set what goes where. The sequence goes on, and a report whose policy stays remembers."""
        known = {(feed.name, feed.lane, layout): feed for layout, old in self._feeds.items() for feed in old}
        feeds: dict[Layout, list[_ReportStream]] = {}
        for stream, outboxes in streams:
            for layout, columns in stream.columns.items():
                before = known.get((stream.name, stream.lane, layout))
                if before is not None and before.reporter.reports(stream.policy, columns):
                    reporter = before.reporter
                else:
                    reporter = _new_reporter(layout, stream.policy, columns)
                feeds.setdefault(layout, []).append(_ReportStream(stream, reporter, outboxes))
        self._feeds = {layout: tuple(found) for layout, found in feeds.items()}
        own = [outbox for found in self._feeds.values() for feed in found for outbox in feed.outboxes]
        self.pace.windows = tuple(dict.fromkeys(own))
        self._heap = []
        for found in self._feeds.values():
            for feed in found:
                if feed.reporter.deadline_ns != _NEVER_NS:
                    self._schedule(feed)
        image.adopt(self.image)
        self.image = image

    def calculate(self, blocks: Mapping[Layout, BlockExpressions]) -> None:
        """Set the expressions of tags. Those that stay remember."""
        known = self._expressions
        self._expressions = {
            layout: known[layout] if layout in known and known[layout].is_like(block) else block
            for layout, block in blocks.items()
        }

    def derive(self, plan: VirtualPlan, counts: Iterable[Count] = ()) -> None:
        """Set the tags that are calculated from others; after `connect`. Those that stay remember.

        `counts`: what they said before a restart.
        """
        counts = tuple(counts)
        self.source_times.restore(counts)
        before, self._virtual, self._late_calculation = self._virtual, None, None
        if plan.points:
            self._virtual = VirtualTags(plan, now_ns=self._clock.monotonic_ns(), counts=counts)
            self._late_calculation = LateCalculation(self._virtual)
            self._virtual.adopt(before, self.image)
            if self._by_people:
                self.override(self._by_people)  # before anything is made of what it stands for
            if not self.is_blocked():
                for made in self._virtual.begin(self._clock.wall_ns(), self._clock.monotonic_ns()):
                    self.put(made)
        self._arm()

    def watch(self, windows: Windows | None) -> None:
        """Set the tags over time; after `derive`."""
        self._windows = windows
        self._arm()

    def tally(self, tallies: ResettableCounters) -> None:
        """Set the counters that clients of servers may clear; after `derive`."""
        self.tallies = tallies
        if not self.is_blocked():
            for made in self.tallies.begin(self.image, self._clock.wall_ns(), self._clock.monotonic_ns()):
                self.put(made)

    def counts(self) -> Iterator[Count]:
        """Yield what a restart must keep: open outages, and the state of calculated tags but windows."""
        yield from self.source_times.outages()
        if self._virtual is not None:
            yield from self._virtual.counts()

    def override(self, values: Mapping[str, Shown]) -> None:
        """Show these, by device/tag, in the place of what devices say; whatever is not among them is free.

        What changes is an event: it goes out at once, with our time.
        """
        self._by_people = values
        overrides = self._overrides or Overrides()
        changes = overrides.set(values, self.image)
        self._overrides = overrides if values else None
        if self._virtual is not None:
            self._virtual.force(values)
        for one in changes:
            value, quality = one.shown
            event = Batch(
                layout=one.layout,
                values=(value,),
                quality=quality,
                columns=(one.column,),
                kind=Kind.EVENT,
                cause=Cause.EVENT,
                received_ns=self._clock.wall_ns(),
                monotonic_ns=self._clock.monotonic_ns(),
            )
            if self._marks_time and not self._clock.is_synchronised():
                unsynchronised.mark(event)
            self._pass_on(event)
        if self._virtual is not None:
            for made in self._virtual.follow(self._clock.wall_ns(), self._clock.monotonic_ns()):
                self.put(made)

    def standing(self, stream: str, layout: Layout, column: int) -> PointReportState | None:
        """How far one point is in a stream; None where nothing of it was sent there yet."""
        found = (
            feed.reporter.standing(column) for feed in self._feeds.get(layout, ()) if feed.name == stream
        )
        return next((one for one in found if one is not None), None)

    @property
    def position(self) -> tuple[int, int]:
        """(epoch, seq) given out last."""
        return (self._epoch, self._seq)

    def tell_again(self, stream: Stream) -> None:
        """Everything that a stream has told, as it is now: some of it was lost on its way."""
        now_ns = self._clock.monotonic_ns()
        for layout, feeds in self._feeds.items():
            for feed in feeds:
                if (feed.name, feed.lane) != (stream.name, stream.lane):
                    continue
                read = feed.reporter.again(now_ns)
                known = (
                    self.image.snapshot(layout).told_again(feed.reporter.columns) if read is None else (read,)
                )
                for batch in known:
                    self._emit(feed, batch)
                if feed.reporter.deadline_ns < feed.scheduled_ns:
                    self._schedule(feed)

    def spare(self, min_ns: Mapping[str, int]) -> None:
        """By stream: report each point at most once in so long, but alarms and events; 0: no more."""
        now_ns = self._clock.monotonic_ns()
        for feeds in self._feeds.values():
            for feed in feeds:
                if feed.name in min_ns and feed.lane is not Priority.ALARM:
                    feed.reporter.spare(min_ns[feed.name], now_ns)
                    self._schedule(feed)

    def take_spared(self, streams: Collection[str]) -> int:
        """Values of these that `spare` kept back for good since this was asked last."""
        count = 0
        for feeds in self._feeds.values():
            for feed in feeds:
                if feed.name in streams and feed.reporter.spared:
                    count += feed.reporter.spared
                    feed.reporter.spared = 0
        return count

    # Sink

    def put(self, batch: Batch, is_ordered: bool = False) -> Receipt:  # noqa: FBT001, FBT002 - a keyword-only default slows each call
        """Number, show, journal and send a batch. `is_ordered`: `source_times` has checked it already."""
        if (batch.source_time_ns is not None or batch.layout in self._timed) and not is_ordered:
            parts = self.source_times.take(batch)
            if parts is not None:
                return self._put_ordered(parts)
        if batch.time_quality:
            unsynchronised.show(batch)
        if self._marks_time and not self._clock.is_synchronised():
            unsynchronised.mark(batch)
        block = self._expressions.get(batch.layout)
        if block is not None:
            block.apply(batch)
            batch.unlike = None
        if self._overrides is not None:
            seen = self._overrides.apply(batch)
            if seen is None:
                return COMMITTED
            seen.is_late, batch = batch.is_late, seen
        return self._pass_on(batch)

    def _put_ordered(self, parts: list[Batch]) -> Receipt:
        return joint_receipt([self.put(part, is_ordered=True) for part in parts])

    def put_all(self, batches: Iterable[Batch]) -> None:
        """As `put`, for what came in one turn of the loop: it goes to the journal together."""
        gathered = self._gathered = _Gathered()
        try:
            for batch in batches:
                self.put(batch)
        finally:
            self._gathered = None
            if gathered.reported:
                gathered.settle(self._append(gathered.reported))

    def note(self, batch: Batch) -> Receipt:
        """What a server notes for its own clients: numbered and kept as any batch, and shown nowhere."""
        if self._marks_time and not self._clock.is_synchronised():
            unsynchronised.mark(batch)
        return joint_receipt(self._report(batch))

    def _pass_on(self, batch: Batch) -> Receipt:
        """To whoever shows, keeps or sends it, and to what is calculated from it."""
        if batch.cause is Cause.HISTORY:  # what is shown and calculated is what is true now
            self.counters.batches += 1
            self.counters.values += len(batch.values)
            receipts = self._report(batch)
            if batch.is_late:
                notify_watchers(self.image.snapshot(batch.layout), batch)
                if self._late_calculation is not None:
                    receipts += [self.put(made) for made in self._late_calculation.results(batch, self.image)]
            if self._windows is not None:  # finished spans may be told again
                receipts.extend([self.put(made) for made in self._windows.after(batch)])
            return joint_receipt(receipts)
        self.image.update(batch)
        counters = self.counters
        counters.batches += 1
        counters.values += len(batch.values)
        receipts = self._report(batch)
        if self._virtual is not None:
            receipts.extend([self.put(made) for made in self._virtual.after(batch)])
        if self.tallies.blocks:
            receipts.extend([self.put(made) for made in self.tallies.after(batch)])
        if self._windows is not None:
            receipts.extend([self.put(made) for made in self._windows.after(batch)])
        return receipts[0] if len(receipts) == 1 else joint_receipt(receipts)

    def _report(self, batch: Batch) -> list[Receipt]:
        """To each stream that it is in, as far as it is worth a report there."""
        receipts: list[Receipt] = []
        now_ns = self._clock.monotonic_ns()
        for feed in self._feeds.get(batch.layout, ()):
            out = feed.reporter.offer(batch, now_ns)
            if out is not None:
                receipts.append(self._emit(feed, out))
            if feed.reporter.deadline_ns < feed.scheduled_ns:
                self._schedule(feed)
        batch.unlike = None  # which reporters need no more, and which would keep old values in memory
        return receipts

    def is_blocked(self) -> bool:
        """Whether the journal pushes back."""
        return self._journal.is_blocked()

    def commit_soon(self) -> None:
        """Do not let what was put wait for the commit interval."""
        self._journal.commit_soon()

    def hold(self) -> None:
        """Something urgent is under way: reading without a period waits. Goes with `release`."""
        self._urgent += 1
        self._held_ns = self._clock.monotonic_ns()

    def release(self) -> None:
        """It is on its way."""
        self._urgent -= 1

    def is_hurried(self) -> bool:
        """Whether a `hold` is not released; for a while only, for a slow disk must not stop reading."""
        return self._urgent > 0 and self._clock.monotonic_ns() - self._held_ns < HURRY_NS_MAX

    def pause_ns(self) -> int:
        """As `Sink.pause_ns`."""
        return self.pace.pause_ns()

    def pauses_ns(self, scans: int) -> Sequence[int]:
        """As `Sink.pauses_ns`."""
        return self.pace.pauses_ns(scans)

    def on_commit(self, lane: Priority, callback: Callable[[], None]) -> None:
        """Call back once everything put so far is on disk."""
        gathered = self._gathered
        receipt = gathered if gathered is not None and gathered.reported else None
        (receipt or self._receipts.get(lane, COMMITTED)).on_commit(callback)

    # Timers

    def each_second(self) -> None:
        """Publish values that have become stale, and those that need a record with the gateway's time."""
        if self.is_blocked():
            return
        for batch in self.staleness.due(self.image, self._clock.monotonic_ns()):
            if batch.layout in self._timed:
                self.source_times.take(batch)
            self._mark_time(batch)
            self.image.update(batch)  # calculated tags and windows track the age of their inputs themselves
            self._report(batch)
        for batch in list(self.source_times.due()):
            self._mark_time(batch)
            self._pass_on(batch)

    def _mark_time(self, batch: Batch) -> None:
        if self._marks_time and not self._clock.is_synchronised():
            unsynchronised.mark(batch)

    def on_deadline(self, now_ns: int) -> None:
        """Heartbeats, held back changes and calculated tags whose time has come."""
        heap = self._heap
        if self._virtual is not None and self._virtual.deadline_ns() <= now_ns and not self.is_blocked():
            for made in self._virtual.due(self._clock.wall_ns(), now_ns):
                self.put(made)
        if self._windows is not None and self._windows.deadline_ns() <= now_ns and not self.is_blocked():
            is_sure = not self._marks_time or self._clock.is_synchronised()
            for made in self._windows.due(self._clock.wall_ns(), now_ns, is_sure=is_sure):
                self.put(made)
        while heap and heap[0][0] <= now_ns:
            _due_ns, _order, feed = heapq.heappop(heap)
            feed.looks.pop()
            feed.scheduled_ns = feed.looks[-1] if feed.looks else _NEVER_NS
            if not self._journal.is_blocked():
                out = feed.reporter.due(now_ns)
                if out is not None:
                    self._emit(feed, out)
                self._schedule(feed, not_before_ns=now_ns + 1)
            else:
                self._schedule(feed, not_before_ns=now_ns + _BLOCKED_WAIT_NS)
        self._arm(not_before_ns=now_ns + 1)

    def _arm(self, *, not_before_ns: int = 0) -> None:
        """Ask to be called when something is due."""
        due_ns = self._heap[0][0] if self._heap else None
        for calculated in (self._virtual, self._windows):
            if calculated is not None:
                wait_ns = _BLOCKED_WAIT_NS if self.is_blocked() else 0
                next_ns = max(calculated.deadline_ns(), not_before_ns + wait_ns)
                due_ns = next_ns if due_ns is None else min(due_ns, next_ns)
        self._set_alarm(due_ns)

    def _schedule(self, feed: _ReportStream, *, not_before_ns: int = 0) -> None:
        """Look at it at its deadline, unless a look sooner than that is due anyway."""
        look_ns = max(feed.reporter.deadline_ns, not_before_ns)
        if look_ns >= feed.scheduled_ns:
            return
        feed.scheduled_ns = look_ns
        feed.looks.append(look_ns)
        self._pushes += 1
        heapq.heappush(self._heap, (feed.scheduled_ns, self._pushes, feed))
        if self._heap[0][2] is feed:
            self._arm()

    def _emit(self, feed: _ReportStream, batch: Batch) -> Receipt:
        if batch.read_ns is not None:
            return joint_receipt([self._emit(feed, part) for part in split_by_read_time(batch)])
        if feed.lane is None:
            for taker in feed.outboxes:
                taker.offer(batch, feed.name)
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
        """What was gathered: to the journal, once for each lane, and to those who deliver it."""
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
