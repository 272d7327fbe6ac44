"""The hub passes every batch through a short list of stages, by direct function calls.

    driver → whole messages → time → partial scans → conversions → manual values → recording → derived tags
                                                                                     │            │
                                                        image, journal and outboxes ←┘            └→ `put`

When `put` returns, the image has the batch's current values, and whatever the streams report of it is
numbered and in the journal's buffer. A calculated result is a new batch, which passes all stages again.
`dispatch` skips the stages before the recording, for values that have passed them already, such as those
that a timer marks as stale. `put_server_event` only records.

No stage does I/O. A stage that changes or holds back values belongs in `checks`, and one that only uses
them in `effects`; see `Hub.__init__`. It has two methods. `is_needed(layout)` selects its batches; call
`reroute` if the answer changes. `route(later)` returns a function that handles a batch, which it may modify,
and then returns `later(batch)`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.snapshot import Cause
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.hub_plan import EarlierState, HubPlan
from gateway.pipeline.flow.reporting.event_deadbands import EventDeadbands
from gateway.pipeline.flow.scans.scan_throttle import ScanThrottle
from gateway.pipeline.flow.stages.ageing import Ageing
from gateway.pipeline.flow.stages.conversions import Conversions
from gateway.pipeline.flow.stages.derived_tags import DerivedTags
from gateway.pipeline.flow.stages.intermediate_states import IntermediateStates
from gateway.pipeline.flow.stages.manual_values import ManualValues
from gateway.pipeline.flow.stages.partial_scans import PartialScans
from gateway.pipeline.flow.stages.recording import Recording
from gateway.pipeline.flow.stages.routes import Routes, Stage
from gateway.pipeline.flow.stages.time_checks import TimeChecks
from gateway.pipeline.flow.stages.whole_messages import MessageParts, WholeMessages
from gateway.pipeline.flow.streams.last_values import LastValues
from gateway.pipeline.flow.streams.messages import MessageObservers
from gateway.pipeline.flow.streams.receipts import COMMITTED, joint_receipt
from gateway.pipeline.flow.streams.sequencer import Counters, Journal, PendingReports, Sequencer
from gateway.pipeline.flow.streams.stream import Stream, Subscriber
from gateway.pipeline.flow.streams.stream_reports import BLOCKED_WAIT_NS, StreamReports
from gateway.pipeline.flow.times import unsynchronised
from gateway.pipeline.flow.values.frozen_values import FrozenValues
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.flow.values.overrides import OverrideValue
from gateway.pipeline.flow.values.staleness import Staleness

if TYPE_CHECKING:  # a site without expressions does not load them
    from gateway.pipeline.flow.conversion.expressions import BlockExpressions

HOLD_NS_MAX: Final = 20_000_000


class Hub:
    """The central dispatcher of batches, by direct function calls. Implements `Sink`.

    `StreamReports` decides what is reported, `Sequencer` numbers and journals the reports, and `Ageing`
    changes the quality of values that are no longer read.
    """

    # For speed: CPython is slower with 30 or more attributes in `__dict__`.
    __slots__ = (
        "__dict__", "__weakref__", "_checked_routes", "_clock", "_frozen", "_held_ns", "_intermediates",
        "_journal", "_routes", "_sequencer", "_urgent", "counters", "derived", "image", "on_overflow", "pace",
        "staleness",
    )  # fmt: skip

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
        start_seq: int = 0,
    ) -> None:
        """Initialise the hub.

        `set_alarm(deadline_ns)` schedules a call of `on_deadline` at that monotonic time. With `marks_time`,
        gateway timestamps are marked uncertain while the clock is not synchronised. `busy_ns` is passed to
        `ScanThrottle`.
        """
        self._clock: Final = clock
        self._journal: Final = journal
        self._set_alarm: Final = set_alarm
        self._urgent = self._held_ns = 0
        self.run_id: Final = start_seq or epoch  # also differs between runs that share an epoch
        self.offline_reason: Callable[[str], str] = lambda _device: ""
        self.on_overflow: Callable[[str], None] = lambda _device: None  # see `gateway.kit.lost_events`

        # what the stages share
        self.image = image
        self.supplied: Collection[Layout] = ()
        self.staleness = Staleness({})
        self.read_in_parts: Final[set[Layout]] = set()  # their values become stale one by one
        self.messages: Final = MessageObservers(self.reroute)
        self.pace: Final = ScanThrottle(clock, busy_ns)
        self.counters: Final = Counters()
        self._sequencer: Final = Sequencer(journal, epoch, self.counters, start_seq)
        self._deadbands: Final = EventDeadbands()
        self._frozen: Final = FrozenValues()
        self.last_values: Final = LastValues(self._sequencer)
        self._times: Final = TimeChecks(clock, marks_time=marks_time)
        self.source_times: Final = self._times.source_times
        self._intermediates: Final = IntermediateStates(self.arm)
        self._conversions: Final = Conversions()
        self.derived: Final = DerivedTags(self, clock, self.last_values, self.source_times, self.messages)
        self._manual: Final = ManualValues(self, clock, self._frozen, self.derived)
        reports = self._reports = StreamReports(
            self,
            clock=clock,
            journal=journal,
            sequencer=self._sequencer,
            deadbands=self._deadbands,
            messages=self.messages,
            pace=self.pace,
        )
        ageing = self._ageing = Ageing(
            self,
            clock=clock,
            reports=reports,
            deadbands=self._deadbands,
            frozen=self._frozen,
            source_times=self.source_times,
            derived=self.derived,
        )
        parts = MessageParts(self.messages)
        recording = Recording(
            self,
            reports=reports,
            deadbands=self._deadbands,
            last_values=self.last_values,
            frozen=self._frozen,
            ageing=ageing,
            counters=self.counters,
        )

        # the stages, in order
        checks: list[Stage] = [
            WholeMessages(parts, self._sequencer, self.derived),  # for records and rows of tables
            self._intermediates,  # holds back the intermediate state of a moving switch
            self._times,  # splits off older events, and marks doubtful times
            PartialScans(self.read_in_parts, reports, self.derived),  # ends a scan that came in parts
            self._conversions,  # raw values become engineering values
            self._manual,  # an operator's values replace the device's
        ]
        effects: list[Stage] = [
            parts,  # collects the batches for `WholeMessages`
            recording,  # the last values, the journal and the outboxes
            self.derived,  # calculated tags, windows and counters, whose results are put in turn
        ]
        self._routes: Final = Routes([*checks, *effects])
        self._checked_routes: Final = Routes(effects)

        # bound methods of the parts, which save a call
        self.report_clock: Final = self.source_times.report_clock  # see `gateway.kit.device_clock`
        self.report_lost_events: Final = self.derived.report_lost_events  # see `gateway.kit.lost_events`
        self.scan_grid: Final = self.derived.scan_grid  # see `scan_origin_ns`
        self.clock_quality = self._times.clock_quality
        self.mark_time = self._times.mark_time
        self.override = self._manual.override
        self.on_commit = self._sequencer.on_commit
        self.each_second = ageing.each_second
        self.abandon_scans = reports.abandon_scans
        self.needs_scan = reports.needs_scan
        self.report_state = reports.report_state
        self.resend = reports.resend
        self.has_events = reports.has_events
        self.lacks_events = reports.lacks_events
        self.restore_events = reports.restore_events
        self.unfinished_rows = reports.unfinished_rows
        self.resend_points = reports.resend_points
        self.repeat_in_history = reports.repeat_in_history
        self.repeat_scans = reports.repeat_scans
        self.throttle = reports.throttle
        self.take_throttled_count = reports.take_throttled_count
        self.disconnect_held = reports.disconnect_held
        self.devices_with_long_rows = reports.devices_with_long_rows

    # Configuration

    def configure(self, plan: HubPlan, previous: EarlierState | None = None) -> None:
        """Apply a configuration. Sequence numbers continue, and whatever is unchanged keeps its state."""
        previous = previous or EarlierState()
        self.derived.end_pending_instants()
        self._intermediates.configure(plan.intermediate_ns)
        self._convert(plan.expressions)
        self.supplied = plan.supplied
        self._keep_readings(plan.image, plan.kept_tags)
        self._connect(plan.streams, plan.image, plan.history)
        if plan.last_values is not None:
            self.last_values.configure(plan.last_values, self.image, self._reports.feeds)
        self.source_times.configure(plan.time_policies, self.image)
        self.staleness = Staleness(plan.stale_after_ns)
        self._calculate(plan.calculated, previous.counts, previous.overrides and previous.overrides())
        self.derived.resume_replay(previous.positions)
        self.derived.set_totals_unsaved(is_unsaved=previous.are_totals_unsaved)
        self.derived.replace_windows(previous.windows())
        self.derived.replace_counters(previous.counters())

    def _convert(self, expressions: Mapping[Layout, BlockExpressions]) -> None:
        self._conversions.configure(expressions)
        self.reroute()

    def _keep_readings(self, image: Image, tags: Mapping[str, Collection[str]]) -> None:
        """Give new layouts the readings of unchanged tags. Receivers have them, so nothing is reported."""
        for snapshot in image.snapshots():
            layout = snapshot.layout
            if not (names := tags.get(layout.device)) or self.image.has(layout):
                continue
            moves: dict[Layout, dict[int, int]] = {}
            for old, old_column, column in self.image.predecessors(layout):
                point = layout.points[column]
                if point.tag in names and point.name not in self._manual.values:
                    moves.setdefault(old, {})[old_column] = column
            for old, columns in moves.items():
                image.copy_readings(self.image.snapshot(old), layout, columns)
                self._deadbands.move(old, layout, columns)

    def _connect(
        self, streams: Iterable[tuple[Stream, Sequence[Subscriber]]], image: Image, history: str = ""
    ) -> None:
        image.adopt(self.image)
        self._deadbands.reload(image.has)
        self.image = image
        self.reroute()
        self._reports.connect(streams, history)
        self.read_in_parts.difference_update([old for old in self.read_in_parts if not image.has(old)])

    def _calculate(
        self,
        plan: VirtualPlan,
        counts: Iterable[Count] = (),
        overrides: Mapping[str, OverrideValue] | None = None,
    ) -> None:
        self.derived.replace_calculated(plan, counts)
        if plan.points and self._manual.values:  # before anything is calculated from those tags
            self.override(self._manual.values if overrides is None else overrides)
        self.derived.put_initial_values()
        self.arm()

    def reroute(self) -> None:
        """Ask the stages again which layouts need them."""
        self._routes.clear()
        self._checked_routes.clear()

    def counts(self) -> Iterator[Count]:
        """Yield the state to save for a restart: open outages, and calculated tags other than windows."""
        yield from self.source_times.outages()
        yield from self.derived.last_events()
        yield from [total.count for total in self.derived.snapshot(Cause.RESTART).totals.values()]

    @property
    def manual_values(self) -> Mapping[str, OverrideValue]:
        """The values that operators have overridden, by device/tag."""
        return self._manual.values

    @property
    def calculated_plan(self) -> VirtualPlan | None:
        """The plan of the calculated tags, if there are any."""
        return None if self.derived.calculated is None else self.derived.calculated.plan

    @property
    def unsynchronised_ns(self) -> int:
        """The latest monotonic time at which a batch was marked, because the clock was not synchronised."""
        return self._times.unsynchronised_ns

    @property
    def position(self) -> tuple[int, int]:
        """The most recently assigned (epoch, seq)."""
        return (self._sequencer.epoch, self._sequencer.seq)

    # Implementation of `Sink`

    # a keyword-only default slows each call
    def put(self, batch: Batch, is_ordered: bool = False) -> Receipt:  # noqa: FBT001, FBT002
        """Number, journal and deliver a batch, and update the image.

        `is_ordered` means that `source_times` has already checked it.
        """
        if not is_ordered:
            return self._routes[batch.layout](batch)
        self._times.ordered = batch
        try:
            return self.put(batch)
        finally:
            self._times.ordered = None

    def dispatch(self, batch: Batch) -> Receipt:
        """Put a batch that the gateway has made of checked and converted values."""
        return self._checked_routes[batch.layout](batch)

    def put_all(self, batches: Iterable[Batch]) -> Receipt:
        """Call `put` for the batches of one event loop iteration, and append them to the journal together."""
        gathered = self._sequencer.gathered = PendingReports()
        try:
            for batch in batches:
                self._routes[batch.layout](batch)
        finally:
            self._sequencer.gathered = None
            if gathered.reported:
                gathered.set_receipt(self._sequencer.append(gathered.reported))
        receipt: Receipt = gathered if gathered.reported else COMMITTED
        if gathered.others:
            receipt = joint_receipt([receipt, *gathered.others.values()])
            gathered.others.clear()  # it may contain `gathered` itself
        return receipt

    def put_withheld(self, batch: Batch) -> Receipt:
        """Put an event that must not be sent before it is on disk, because a restart would put it again."""
        feeds = self._reports.feeds.get(batch.layout, ())
        for feed in feeds:
            self._sequencer.withhold(feed, self._sequencer.seq + len(feeds))
        return self.put(batch)

    def put_all_withheld(self, batches: Iterable[Batch]) -> Receipt:
        """Call `put_all` for events that must not be sent before they are on disk."""

        def then_withhold() -> Iterator[Batch]:
            yield from batches
            assert self._sequencer.gathered is not None  # numbered, but not yet offered to the outboxes
            for feed, report in self._sequencer.gathered.reported:
                self._sequencer.withhold(feed, report.seq)

        return self.put_all(then_withhold())

    def withhold(self, layouts: Collection[Layout]) -> None:
        """Set the layouts whose values are never sent before they are on disk."""
        self._sequencer.withheld = layouts

    def withhold_while(self, owner: str, condition: Callable[[], bool]) -> None:
        """Set an owner's condition under which withheld events wait even for a blocked journal."""
        self._sequencer.withhold_conditions[owner] = condition

    @property
    def is_gathering(self) -> bool:
        """Whether `put_all` has reports that it will append to the journal."""
        return self._sequencer.gathered is not None and bool(self._sequencer.gathered.reported)

    def put_server_event(self, batch: Batch) -> Receipt:
        """Number and journal a batch that a server records for its own clients, without
        updating the image.
        """
        if self.clock_quality():
            unsynchronised.mark(batch)
        return joint_receipt(self._reports.report(batch))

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

    # Timers

    def on_deadline(self, now_ns: int) -> None:
        """Emit the heartbeats, deferred changes, derived tags and marks of held values that are due."""
        if self._frozen.held:
            self._ageing.announce_held(now_ns)
        if self._intermediates.held and not self.is_blocked():
            self._intermediates.release(now_ns, self.put)
        self.derived.on_deadline(now_ns)
        self._reports.emit_due(now_ns)
        self.arm(not_before_ns=now_ns + 1)

    def arm(self, *, not_before_ns: int = 0) -> None:
        """Schedule `on_deadline` for the earliest deadline."""
        due_ns = self._reports.heap[0][0] if self._reports.heap else None
        next_ns = self.derived.deadline_ns()
        if self._intermediates.held:
            held_ns = self._intermediates.deadline_ns()
            next_ns = held_ns if next_ns is None else min(next_ns, held_ns)
        if next_ns is not None:
            next_ns = max(next_ns, not_before_ns + (BLOCKED_WAIT_NS if self.is_blocked() else 0))
            due_ns = next_ns if due_ns is None else min(due_ns, next_ns)
        if self._frozen.held:  # as soon as the driver returns, so that its whole backlog needs only one mark
            due_ns = self._clock.monotonic_ns()
        self._set_alarm(due_ns)
