"""The stage that evaluates the tags which are derived from a batch, whether it is live or late.

They are evaluated in the order of their dependencies: calculated tags, the counters that servers can reset,
windows, and the calculated tags that combine windows. Each result goes back into the hub as a batch,
and so reaches whatever is derived from it in turn.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from gateway.core.batch import Batch, BatchCause
from gateway.core.clock import Clock, wall_ns_at
from gateway.core.point import Layout, Value
from gateway.core.ports import Receipt
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.instants import event_at
from gateway.pipeline.flow.calculated.resettable_counters import ResettableCounters
from gateway.pipeline.flow.calculated.snapshot import REPLAY_PAGE, Cause, StateSnapshot, Total, by_identity
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.scans.schedule import ScanGrid
from gateway.pipeline.flow.stages.routes import Route, end_of_route
from gateway.pipeline.flow.streams.last_values import LastValues
from gateway.pipeline.flow.streams.messages import MessageObservers
from gateway.pipeline.flow.streams.receipts import joint_receipt
from gateway.pipeline.flow.times.repeats import Repeated, Repeats, without_rows
from gateway.pipeline.flow.times.source_times import SourceTimes
from gateway.pipeline.flow.values.device_states import with_recurrence_of
from gateway.pipeline.flow.values.overrides import OverrideValue
from gateway.pipeline.flow.windows import Windows

if TYPE_CHECKING:
    from gateway.pipeline.flow.calculated.engine import Calculator
    from gateway.pipeline.flow.calculated.replay.replay import Replay
    from gateway.pipeline.flow.calculated.window_inputs import WindowInputs
    from gateway.pipeline.flow.hub import Hub

_HISTORY: Final = BatchCause.HISTORY  # looking up an enum member is slow in Python 3.11
_EVENT: Final = BatchCause.EVENT


class DerivedTags:
    """The owner of calculated tags, windows and resettable counters."""

    def __init__(
        self,
        hub: Hub,
        clock: Clock,
        last_values: LastValues,
        times: SourceTimes,
        messages: MessageObservers,
    ) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._last_values: Final = last_values
        self._times: Final = times
        self._messages: Final = messages
        self.scan_grid: Final = ScanGrid()
        self.calculated: Calculator | None = None
        self._spans: WindowInputs | None = None  # only if tags have a span grid or combine windows
        self._replay: Replay | None = None  # only if inputs have device times
        self._repeats: Final = Repeats()
        self._overridden: Collection[str] = ()
        self.windows: Windows | None = None
        self.counters = ResettableCounters()
        self.on_edges: Callable[[], None] | None = None  # edges, latches or waiting events may have changed
        self._is_putting_windows = False  # further results of the same instant may follow

    # Configuration, in the order of `Hub.configure`

    def replace_calculated(self, plan: VirtualPlan, counts: Iterable[Count]) -> None:
        """Set the calculated tags. Unchanged ones keep their state, and others begin from `counts`."""
        cause = Cause.RESTART if self.calculated is None else Cause.RELOAD
        before, now_ns = self.snapshot(cause), self._clock.monotonic_ns()
        counts = list(counts)
        self._repeats.restore(counts, self._clock.wall_ns())
        replay, self._replay = self._replay, None
        self.calculated = self._spans = None
        if plan.points:
            from gateway.pipeline.flow.calculated.engine import Calculator

            create = partial(Calculator, now_ns=now_ns, grid=self.scan_grid, has_times=self._has_times)
            if plan.combined or any(layout.is_of_spans for layout in plan.layouts):
                from gateway.pipeline.flow.calculated.window_inputs import WindowInputs, without_span_grids

                self.calculated = create(without_span_grids(plan))
                self._spans = WindowInputs(plan, self.calculated.network, self.calculated.pending)
            else:
                self.calculated = create(plan)
            self.calculated.on_earlier_deadline = self._hub.arm
            self.calculated.network.evaluator.proven_input = self._proven_part
            self.calculated.network.evaluator.older = self._repeats.older
            self.calculated.network.evaluator.probably_older = self._repeats.probably_older
            self._follow_buffering_devices(plan, cause)
            if replay is not None:
                self._start_replay().adopt(replay)
        self._hub.reroute()
        self.resume(replace(before, totals={**before.totals, **by_identity(map(Total, counts))}), cause)
        if self.calculated is not None and replay is not None:
            self._start_replay().withhold_again()

    def _has_times(self, layout: Layout) -> bool:
        """Return whether a layout's events can have the device's time, as far as that is known."""
        policy = self._times.policy_of(layout)
        if policy is None or policy.uses_gateway_time:
            return False
        return policy.replays_events or layout in self._times.timelines

    def _follow_buffering_devices(self, plan: VirtualPlan, cause: Cause) -> None:
        policies = {
            layout: policy
            for layout in plan.read
            if (policy := self._times.policy_of(layout))
            and (policy.replays_events or policy.sends_backlog_first)
        }
        if policies:
            self._start_replay().follow(policies, replays=True)
            if cause is Cause.RESTART:
                self._start_replay().resume_outages(self._times.lost_ns)
        for layout, policy in policies.items():
            if policy.sends_backlog_first:
                self._start_replay().expect_backlog_first(layout)

    def _start_replay(self) -> Replay:
        if self._replay is None:
            from gateway.pipeline.flow.calculated.replay.replay import Replay

            assert self.calculated is not None
            self._replay = Replay(self.calculated, self._hub.image)
            self._replay.graph.overridden = self._overridden
        return self._replay

    def _follow(self, batch: Batch) -> None:
        """Begin to follow the layout of a batch with device times."""
        if self._replay is None or not self._replay.is_timed(batch.layout):
            assert self.calculated is not None
            is_of_device = batch.cause is _HISTORY or self._times.policy_of(batch.layout) is not None
            if is_of_device and batch.layout in self.calculated.plan.read:
                self._start_replay().follow([batch.layout], replays=False, arriving=batch)
                self._hub.reroute()

    def report_lost_events(self, device: str, tags: Collection[str] | None = None) -> None:
        """Record that events of these tags of a device, or of all, may be missing up to now."""
        if self._replay is not None:
            self._replay.lose(device, tags, self._clock.wall_ns())

    def put_initial_values(self) -> None:
        """Put the results of the calculated tags that are new."""
        if self.calculated is not None and not self._hub.is_blocked():
            if self._spans is not None:
                self._put(self._spans.join.results(*self._now()))
            self._put(self.calculated.initial_values(*self._now()))

    def set_totals_unsaved(self, *, is_unsaved: bool) -> None:
        """Make totals uncertain while they cannot be saved."""
        if self.calculated is not None and self.calculated.network.evaluator.is_unsaved != is_unsaved:
            if self._spans is not None:  # a total of spans changes its quality with its next span
                self._spans.join.is_unsaved = is_unsaved
            self._put(self.calculated.set_unsaved(*self._now(), is_unsaved=is_unsaved))

    def replace_windows(self, windows: Windows | None) -> None:
        """Set the engine of the windows, and watch the inputs of both engines for repeats."""
        self.windows = windows
        if windows is not None:
            windows.update_inputs = self._update_window_inputs
            windows.connect(lambda: self._hub.image)
            if self._spans is not None:
                self._spans.join.proven_input = windows.proven
        names = set() if windows is None else set(windows.counted_inputs)
        for point in reversed(self.calculated.plan.points) if self.calculated else ():
            if "prev" in point.names or point.shown.point.name in names:
                names.update(source.tag for source in point.inputs)
        self._repeats.watch(names, self._times.policies if names else {})
        self._hub.reroute()
        self._hub.arm()

    def replace_counters(self, counters: ResettableCounters) -> None:
        """Set the counters that clients of servers can reset."""
        self.counters = counters
        self._hub.reroute()
        if not self._hub.is_blocked():
            self._put(counters.initial_values(self._hub.image, *self._now()))

    # Batches

    def is_needed(self, layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        is_calculated = self.calculated is not None and layout in self.calculated.network.inputs
        is_calculated |= self._replay is not None and self._replay.follows(layout)
        is_counted = any(block.source is layout for block in self.counters.blocks)
        return is_calculated or is_counted or self.windows is not None  # any batch can end a window

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        if later is end_of_route:
            return self._derive
        return lambda batch: joint_receipt([self._derive(batch), later(batch)])

    def _derive(self, batch: Batch) -> Receipt:
        repeated = self._repeats.check(batch) if batch.layout in self._repeats.watched else None
        if batch.cause is _HISTORY:
            past = batch if repeated is None else without_rows(batch, repeated.rows)
            return joint_receipt([] if past is None else self._derive_past(past))
        put, receipts = self._hub.put, list[Receipt]()
        if self.calculated is not None:
            if batch.source_time_ns is not None and batch.cause is _EVENT:
                self._follow(batch)
            results: Iterable[Batch] = self._calculate(self.calculated, batch, repeated)
            if batch.last_values:
                results = self._last_values.convert(batch, results)
            if batch.recurrence:
                results = with_recurrence_of(batch, results)
            receipts += map(put, results)
            self._after_calculation()
        if self.counters.blocks:
            receipts += map(put, self.counters.after(batch))
        if self.windows is not None:
            for part in (batch,) if repeated is None else repeated.for_windows(batch):
                receipts += map(self._put_window_result, self.windows.after(part))
            spans = self._spans
            if spans and spans.held and not (self._is_putting_windows or batch.layout in spans.calculated):
                receipts += map(put, spans.release())
        return joint_receipt(receipts)

    def _after_calculation(self) -> None:
        if self.on_edges is not None and not self._hub.is_gathering:  # otherwise they go with its reports
            self.on_edges()

    def _calculate(self, calculated: Calculator, batch: Batch, repeated: Repeated | None) -> Iterator[Batch]:
        has_meters = self.windows is not None and batch.layout in self.windows.meter_layouts
        if repeated is not None:
            if len(repeated.current) == len(batch.values):
                batch = replace(batch, is_retained=True)  # tags follow its values, but add none
            if repeated.skipped and self._replay is not None:
                self._replay.add_repeats(batch, repeated.skipped)
                if (new := without_rows(batch, repeated.skipped)) is None:
                    return
                batch = new
        for instant in calculated.instants(
            batch if self._replay is None else self._replay.date_backlog(batch)
        ):
            yield from calculated.before(instant)
            if has_meters and self.windows is not None:
                self.windows.before(instant)
            engine = self._spans if self._spans and batch.layout in self._spans.layouts else calculated
            yield from (
                engine.after(instant) if self._replay is None else self._replay.after(instant, engine.after)
            )

    def _derive_past(self, batch: Batch) -> list[Receipt]:
        receipts = []
        if batch.is_late and self.calculated is not None and batch.layout in self.calculated.plan.read:
            self._follow(batch)
            is_message = batch.layout in self._messages.by_layout
            receipts += self._put(self._start_replay().after_late(batch, is_message=is_message))
            self._after_calculation()
        if self._spans is not None and batch.layout.is_of_spans:
            self._spans.join.add(batch)
        if self.windows is not None:  # completed windows may be reported again
            for past in (batch, *self._arguments_of(batch)):
                receipts += self._put(self.windows.after(past))
        return receipts

    def _arguments_of(self, past: Batch) -> Iterable[Batch]:
        """Return what a window such as `hours(power > 100)` gets of values from a device's history."""
        if past.is_late or past.layout.is_of_spans or self.calculated is None:
            return ()
        self._follow(past)
        return () if self._replay is None else self._replay.results_of_history(past)

    def uncalculated(self, past: Batch) -> Sequence[int]:
        """Return the columns of a batch of the past that the calculated tags did not use."""
        if not past.is_late:
            return () if self.calculated is None else past.columns or ()
        return () if self._replay is None else self._replay.skipped(past)

    def end_scan(self, empty: Batch) -> list[Receipt]:
        """Complete the tags of a scan whose last part has no values."""
        receipts = [] if self.calculated is None else self._put(self.calculated.read(empty))
        return receipts + self._put(self.counters.after(empty))

    def requalify(self, batch: Batch, wall_ns: int, now_ns: int) -> None:
        """Pass on to the calculated tags that values became stale or current again without being read."""
        for result in () if self.calculated is None else self.calculated.requalify(batch, wall_ns, now_ns):
            result.is_repeated, result.part = True, batch.part
            self._hub.put(result)

    def requalify_windows(self, batch: Batch) -> None:
        """Like `requalify`, for the windows."""
        if self.windows is not None:
            self._put(self.windows.after(batch))

    def _put(self, results: Iterable[Batch]) -> list[Receipt]:
        """Put each result before the next one is calculated."""
        return [self._hub.put(result) for result in results]

    def _put_window_result(self, result: Batch) -> Receipt:
        before, self._is_putting_windows = self._is_putting_windows, True
        try:
            return self._hub.put(result)
        finally:
            self._is_putting_windows = before

    def _update_window_inputs(self, layouts: Sequence[Layout]) -> None:
        if self._spans is not None and self._spans.held and not self._spans.calculated.isdisjoint(layouts):
            self._put(self._spans.release(layouts))

    # Overrides

    def before_override(self, batch: Batch) -> None:
        """Note that a span has ended, although an override may hide its result."""
        if self._spans is not None and batch.layout.is_of_spans:
            self._spans.join.add(batch)

    @contextmanager
    def overriding(self, values: Mapping[str, OverrideValue]) -> Iterator[None]:
        """Apply overrides to calculated tags. The block reports them, and their effects follow."""
        changed = [] if self.calculated is None else self.calculated.force(values)
        if self._spans is not None:
            self._spans.join.force(values)
        self._overridden = values
        if self._replay is not None:
            self._replay.graph.overridden = values
        yield
        if self._spans is not None:
            self._put(self._spans.join.override_results(*self._now()))
            self._put(self._spans.flush(*self._now()))
        if self.calculated is not None and changed:
            self._put(self.calculated.network.propagate(changed, event_at(*self._now())))

    # Time

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        parts = self.calculated, self.windows
        return min((part.deadline_ns() for part in parts if part is not None), default=None)

    def on_deadline(self, now_ns: int) -> None:
        """Put the results of scan classes and windows that are due."""
        if self.calculated is not None and self.calculated.deadline_ns() <= now_ns:
            self._put(self.calculated.stop_waiting(now_ns))  # also while blocked: its readings were accepted
            self._after_calculation()
            if not self._hub.is_blocked():
                self._advance_calculated(self.calculated, wall_ns_at(self._clock, now_ns), now_ns)
        if self.windows is not None and self.windows.deadline_ns() <= now_ns:
            self._advance_windows(now_ns)

    def _advance_calculated(self, calculated: Calculator, wall_ns: int, now_ns: int) -> None:
        if (spans := self._spans) is not None:
            spans.join.check_waiting()
            self._put(spans.flush(wall_ns, now_ns))
        self._put(calculated.due(wall_ns, now_ns))
        if spans is not None:
            self._put(spans.release())  # those tags may have ended `while` spans
        if self._replay is not None:
            self._put(self._replay.due(wall_ns, now_ns))

    def begin_stop(self) -> None:
        """Drop the instants that will stay unfinished. Call it before the links stop."""
        if self.calculated is not None:
            self.calculated.begin_stop()

    def end_pending_instants(self) -> None:
        """Put the results that wait for further events of the same time."""
        if self.calculated is not None and self.calculated.pending.open:
            self._put(self.calculated.pending.end(self.calculated.pending.open))
            self._after_calculation()

    def finish_replays(self) -> None:
        """Put the results that still wait for events or the end of a replay, because the gateway stops."""
        self.end_pending_instants()
        if self._replay is not None and not self._hub.is_blocked():
            self._put(self._replay.finish(*self._now()))

    def on_clock_step(self) -> None:
        """Let the windows follow a clock step now, instead of at their next deadline."""
        self._advance_windows(self._clock.monotonic_ns())
        self._hub.arm(not_before_ns=self._clock.monotonic_ns())

    def _advance_windows(self, now_ns: int) -> None:
        if self.windows is not None and not self._hub.is_blocked():
            wall_ns, is_synchronised = wall_ns_at(self._clock, now_ns), not self._hub.clock_quality()
            for result in self.windows.due(wall_ns, now_ns, is_synchronised=is_synchronised):
                self._put_window_result(result)
            if self._spans is not None:
                self._put(self._spans.flush(self._clock.wall_ns(), now_ns))

    def _now(self) -> tuple[int, int]:
        return self._clock.wall_ns(), self._clock.monotonic_ns()

    # State

    def proven_value(self, name: str, value: Value) -> Value:
        """Return what justifies an alarm if a partial value of a tag is an estimate, or else None."""
        peak = None if self.windows is None else self.windows.peak(name, value)
        return self._proven_part(name, value) if peak is None else peak

    def _proven_part(self, name: str, value: Value) -> Value:
        """Return what the readings prove if a partial value of a tag is an estimate, or else None.

        For the bound of a calculated tag, that is the infinity on its open side.
        """
        if self.calculated is not None and (proven := self.calculated.network.proven(name)) is not None:
            return proven
        if self._spans is not None and (proven := self._spans.join.proven(name, value)) is not None:
            return proven
        return None if self.windows is None else self.windows.proven(name, value)

    def snapshot(self, cause: Cause) -> StateSnapshot:
        """Return the state of the calculated tags that `cause` passes on."""
        if self.calculated is None:
            return StateSnapshot()
        from gateway.pipeline.flow.calculated.resuming import take_snapshot

        if self._replay is not None:
            self._replay.mark_unsettled()
        snapshot = take_snapshot(self.calculated.network, cause, self._clock.monotonic_ns())
        return snapshot if self._spans is None else self._spans.join.add_to(snapshot)

    def take_unsaved(self, *, only_edges: bool = False) -> list[Count]:
        """Return the tags with `prev` whose state may have changed since they were last returned."""
        if self.calculated is None:
            return []
        if self._replay is not None:
            self._replay.mark_unsettled()
        counts = self.calculated.network.evaluator.take_unsaved(only_edges=only_edges)
        if counts or not only_edges:
            counts += self._repeats.take_unsaved()
        return counts if only_edges or self._spans is None else counts + self._spans.join.take_unsaved()

    def take_replay_positions(self) -> dict[str, bytes]:
        """Return what has changed for the results that wait for the end of a replay."""
        return {} if self._replay is None else self._replay.take_positions()

    def resume_replay(self, positions: Mapping[str, bytes]) -> None:
        """Continue from the journal's positions, among which are those of `take_replay_positions`."""
        if self.calculated is not None and positions.get(f"{REPLAY_PAGE}0"):
            self._start_replay().resume(positions, self._clock.monotonic_ns())
            self._hub.reroute()

    def last_events(self) -> Iterable[Count]:
        """Return the records by which the next run recognises the events that this one has counted."""
        return self._repeats.counts()

    def resume(self, snapshot: StateSnapshot, cause: Cause) -> None:
        """Let the calculated tags continue from a snapshot."""
        if self.calculated is None:
            return
        from gateway.pipeline.flow.calculated.resuming import follow_messages, resume

        if self._spans is not None:
            self._spans.join.resume(snapshot, cause, self._hub.image)
        for result in resume(self.calculated, snapshot, cause, self._hub.image, event_at(*self._now())):
            if not self._hub.is_blocked():
                self._hub.put(result)
        if cause is Cause.RELOAD:
            follow_messages(self.calculated, snapshot, self._messages.layouts)
