"""Carries totals, detectors and time windows from one configuration and one run to the next."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import UTC
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from gateway.core.clock import Clock
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.calculated.kept_counts import KeptCounts
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.hub_plan import EarlierState
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.subscriptions import LANES
from gateway.runtime.store import Store

if TYPE_CHECKING:
    from gateway.pipeline.windows.engine import TimeWindows


class CalculatedState(MonitoredPart):
    """Loads, reattaches and saves the state of calculated tags, including state that has no owner."""

    def __init__(
        self,
        *,
        hub: Hub,
        store: Store,
        clock: Clock,
        gate: OutputGate,
        counters: CounterStore,
        spans: CounterStore,
    ) -> None:
        self._hub: Final = hub
        self._store: Final = store
        self._clock: Final = clock
        self._gate: Final = gate
        self._counters: Final = counters
        self._spans: Final = spans
        self._kept: Final = KeptCounts()
        self.is_started = False  # a start that fails has no final save
        self._has_totals = False
        self._counted_events: object = None
        self._may_count_unsaved = False
        self.windows: TimeWindows | None = None  # has no groups if it only keeps spans without an owner
        segments = [segment for lane in LANES for segment in store.journal.segments(lane)[-2:]]
        # time of the previous run's last record
        self._stopped_ns = max([segment.last_time_ns for segment in segments], default=0)
        saved_spans = spans.read()
        self._has_spans: Final = bool(saved_spans)
        saved_counts = counters.read()
        self._has_disk_failed = store.is_live_only
        if store.is_live_only:
            counters.check_disk(saved_counts)
        self._saved = (*saved_counts, *saved_spans)  # held until the first configuration is applied
        store.probation.on_end(self._discard_displaced)
        gate.on_change(self._refresh_quality)
        gate.on_totals(self._refresh_quality)

    def earlier_state(self, compiled: CompiledSite) -> EarlierState:
        """Return the state from which the hub's calculated tags and windows continue in a configuration."""
        saved, self._saved = self._saved, ()
        self._has_totals = any(point.is_total for point in compiled.virtual.points)
        # With `stop`, counting ends when the disk fails. In a pair, the partner has the totals.
        self._may_count_unsaved = (
            compiled.site.journal.on_failure == "live_only" and compiled.site.pair is None
        )
        self._hub.source_times.restore(saved)
        if compiled.site.pair is not None:  # the partner may have counted the step since these readings
            saved = tuple([replace(count, readings=()) if count.readings else count for count in saved])

        def resume_windows() -> TimeWindows | None:
            self.windows, self._stopped_ns = self._create_windows(compiled, saved), 0
            return None if compiled.windows is None else self.windows

        return EarlierState(
            counts=self._kept.attach(compiled.virtual, saved or self._counts()),
            are_totals_unsaved=self._are_totals_unsaved(),
            windows=resume_windows,
        )

    def report_ownerless(self) -> None:
        """Report the state that has no owner in the hub's new configuration."""
        ownerless, windows = self._store.ownerless, self.windows
        ownerless.report("totals and detectors", self._kept.identities(), self._kept.discard)
        if windows is not None:
            ownerless.report("open windows", windows.kept.identities(windows.plan), windows.kept.discard)
        if not self._store.probation.is_active:
            self._discard_displaced()

    def _create_windows(self, compiled: CompiledSite, saved: tuple[Count, ...]) -> TimeWindows | None:
        if compiled.windows is None and self.windows is None and not self._has_spans:
            return None
        from gateway.pipeline.windows.engine import TimeWindows
        from gateway.pipeline.windows.held_results import HeldResults
        from gateway.pipeline.windows.paired import PairedWindows
        from gateway.pipeline.windows.plan import WindowPlan

        clock = self._clock
        now_ns = clock.monotonic_ns()
        engine = TimeWindows if self._gate.duty is Duty.SINGLE else PairedWindows
        windows = engine(
            compiled.windows or WindowPlan(zone=UTC),
            wall_ns=clock.wall_ns(),
            monotonic_ns=now_ns,
            is_synchronised=compiled.site.journal.unsynchronised != "mark" or clock.is_synchronised(),
            counts=saved,
            stopped_ns=self._stopped_ns,
            # a run that continues an epoch is later than the run that stored it
            epoch=self._store.journal.epoch + self._store.journal.continues_epoch,
        )
        if isinstance(windows, PairedWindows):
            windows.held = (
                self.windows.held
                if isinstance(self.windows, PairedWindows)
                else HeldResults(lambda: self._gate.duty is Duty.STANDBY)
            )
        if self.windows is not None:
            windows.adopt(self.windows, now_ns)
        return windows

    def _discard_displaced(self) -> None:
        self._kept.discard_displaced()
        if self.windows is not None:
            self.windows.kept.discard_displaced(self.windows.plan)

    def maintain(self) -> None:
        """Start the saves that are due. Called once per second."""
        self.follow_clock()
        if self._store.is_live_only and not self._has_disk_failed:
            self._has_disk_failed = True
            self._counters.suspect_disk(str(self._store.journal.failure))  # they may be on another disk
        if self.is_started:
            self._counters.expect_final_save(is_expected=self._has_totals and self._may_count_unsaved)
        before, self._counted_events = self._counted_events, self._hub.derived.counted_events()
        if before is not None and before != self._counted_events:
            self._counters.save_event()
        self._counters.maintain(self._counts)
        self._refresh_quality()
        if self.windows is not None:
            self._spans.save_soon(self.windows.pop_finished_ns())
        self._spans.maintain(self._window_states)

    def _refresh_quality(self) -> None:
        if not self._hub.is_blocked():
            self._hub.derived.set_totals_unsaved(is_unsaved=self._are_totals_unsaved())

    def _are_totals_unsaved(self) -> bool:
        counters = self._counters
        return (
            bool(counters.error or counters.damage or counters.setback) or not self._gate.has_current_totals
        )

    def health(self) -> ServiceHealth:
        """Return a warning for each file that cannot be saved, or was damaged."""
        warnings = []
        if self._counters.error and self._hub.calculated_plan is not None:
            warnings.append(f"totals are uncertain, because they cannot be saved: {self._counters.error}")
        if self._spans.error and self.windows is not None:
            warnings.append(f"open windows cannot be saved: {self._spans.error}")
        if self._counters.damage and self._hub.calculated_plan is not None:
            warnings.append(
                f"totals are uncertain, because they began again at their start values: "
                f"{self._counters.damage}"
            )
        if self._counters.setback and self._has_totals:
            warnings.append(
                f"totals are uncertain, because they may be behind published values: {self._counters.setback}"
            )
        if self._spans.damage and self.windows is not None:
            warnings.append(f"the open windows of the previous run are lost: {self._spans.damage}")
        return ServiceHealth(warnings=tuple(warnings), names_itself=True)

    async def close(self) -> None:
        """Save the state a last time, after polling has stopped."""
        self.follow_clock()
        await self._counters.close(self._counts)
        await self._spans.close(self._window_states)

    def follow_clock(self) -> None:
        """Apply a clock step to the windows, so that their spans are not saved with outdated times."""
        clock, windows = self._clock, self.windows
        if (
            windows
            and windows.plan.groups
            and windows.is_clock_stepped(clock.wall_ns(), clock.monotonic_ns())
        ):
            self._hub.derived.on_clock_step()

    def _counts(self) -> list[Count]:
        return self._kept.to_save(self._hub.counts())

    def _window_states(self) -> Iterable[Count]:
        return () if self.windows is None else self.windows.states_to_save(self._clock.monotonic_ns)
