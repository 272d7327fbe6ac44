"""Carries totals, detectors and time windows from one configuration and one run to the next."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from gateway.core.clock import Clock
from gateway.core.pair.duty import OutputGate
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.flow.calculated.counters import Count, with_gap_of_restore
from gateway.pipeline.flow.calculated.kept_counts import KeptCounts
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.hub_plan import EarlierState
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.runtime.committed_counts import CommittedCounts, continued, has_checkpoint
from gateway.runtime.store import Store
from gateway.runtime.window_state import WindowState

WITHHOLD_NS_MAX: Final = 100_000_000  # the default `commit`; a longer one would delay values noticeably
_UNSAVED: Final = "totals unsaved"  # a position, because the journal may be on a disk that still works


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
        self._gate: Final = gate
        self._counters: Final = counters
        self.spans: Final = WindowState(hub=hub, store=store, clock=clock, gate=gate, spans=spans)
        self._kept: Final = KeptCounts()
        self.is_started = False  # a start that fails has no final save
        self._has_totals = False
        self._committed: Final = CommittedCounts(hub.run_id)
        self._has_prev = False  # a total or a latch
        self._may_count_unsaved = False
        self._lost: set[str] = set()  # the devices with their own times
        records = counters.read()
        self._is_noted_unsaved = bool(store.journal.positions.get(_UNSAVED))
        if self._is_noted_unsaved:
            counters.set_behind(is_behind=True)
        saved_counts = with_gap_of_restore(continued(records, store.journal.positions))
        self._has_disk_failed = store.is_live_only
        if has_checkpoint(records):  # before this run replaces the positions of the previous one
            counters.check_disk((*saved_counts, self._committed.checkpoint(saved_counts)))
        elif store.is_live_only:
            counters.check_disk(saved_counts)
        self._saved = saved_counts  # held until the first configuration is applied
        self._positions = store.journal.positions  # likewise
        store.probation.on_end(self._discard_displaced)
        gate.on_change(self._refresh_quality)
        gate.on_totals(self._refresh_quality)

    def earlier_state(self, compiled: CompiledSite) -> EarlierState:
        """Return the state from which the hub's calculated tags and windows continue in a configuration."""
        saved, self._saved, positions, self._positions = self._saved, (), self._positions, {}
        self._has_totals = any(point.is_total for point in compiled.virtual.points)
        self._may_count_unsaved = self._has_totals and compiled.site.journal.on_failure == "live_only"
        self._commit_with_results(compiled)
        self._hub.source_times.restore(saved)
        if compiled.site.pair is not None:  # the partner may have counted the step since these readings
            saved = tuple([replace(count, readings=()) if count.readings else count for count in saved])
        attached = self._kept.attach(compiled.virtual, saved or self._kept.to_save(self._hub.counts()))
        return EarlierState(
            counts=[*attached, *(count for count in saved if "/" not in count.tag)],  # with those of no tag
            positions=positions,
            are_totals_unsaved=self._are_totals_unsaved(),
            windows=lambda: self.spans.resume(compiled, saved),
        )

    def _commit_with_results(self, compiled: CompiledSite) -> None:
        """Put the state of totals, windows and replays into the journal, with what they have reported."""
        names = {point.shown.point.name for point in compiled.virtual.points if "prev" in point.names}
        layouts = [
            layout
            for layout in compiled.virtual.layouts
            if any(point.name in names for point in layout.points)
        ]
        self._has_prev = bool(names)
        layouts += self.spans.commit_with_results(compiled)
        self._store.take_positions = self._take_positions if compiled.virtual.points or layouts else None
        self._hub.derived.on_edges = self._commit_edges
        self._hub.withhold(frozenset(layouts) if compiled.site.journal.commit_ns <= WITHHOLD_NS_MAX else ())
        if names:  # the journal continues only a checkpoint, and lacks the state that an edit displaces
            self._counters.save_next()

    def _take_positions(self) -> dict[str, bytes]:
        positions = self.spans.take_positions() | self._hub.derived.take_replay_positions()
        if self._has_prev:
            positions |= self._committed.positions(self._hub.derived.take_unsaved())
        return positions

    def _commit_edges(self) -> None:
        """Write counters of edges, latches and replayed events even if no record follows."""
        positions = self._hub.derived.take_replay_positions()
        if self._has_prev and (counts := self._hub.derived.take_unsaved(only_edges=True)):
            positions |= self._committed.positions(counts)
        if positions:
            self._store.journal.append_positions(positions)

    def report_ownerless(self) -> None:
        """Report the state that has no owner in the hub's new configuration."""
        self._store.ownerless.report("totals and detectors", self._kept.identities(), self._kept.discard)
        self.spans.report_ownerless()
        if not self._store.probation.is_active:
            self._discard_displaced()

    def _discard_displaced(self) -> None:
        self._kept.discard_displaced()
        self.spans.discard_displaced()

    def maintain(self) -> None:
        """Start the saves that are due. Called once per second."""
        self.spans.follow_clock()
        if self._store.is_live_only and not self._has_disk_failed:
            self._has_disk_failed = True
            self._counters.suspect_disk(str(self._store.journal.failure))  # they may be on another disk
        if self.is_started:
            self._counters.expect_final_save(is_expected=self._may_count_unsaved)
            self._note_unsaved()
        self._commit_edges()
        lost = {outage.tag for outage in self._hub.source_times.outages()}
        if not lost <= self._lost:  # after a crash, a valid event must still follow the invalid one
            self._counters.save_next()
        self._lost = lost
        self._counters.maintain(self._counts)
        self._refresh_quality()
        self.spans.maintain()

    def _note_unsaved(self) -> None:
        is_unsaved = self._may_count_unsaved and bool(self._counters.error)
        if is_unsaved != self._is_noted_unsaved:
            self._is_noted_unsaved = is_unsaved
            self._store.journal.append_positions({_UNSAVED: b"1" * is_unsaved})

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
        if self._counters.damage and self._hub.calculated_plan is not None:
            warnings.append(
                f"totals are uncertain, because they began again at their start values: "
                f"{self._counters.damage}"
            )
        if self._counters.setback and self._has_totals:
            warnings.append(
                f"totals are uncertain, because they may be behind published values: {self._counters.setback}"
            )
        return ServiceHealth(warnings=(*warnings, *self.spans.warnings()), names_itself=True)

    async def close(self) -> None:
        """Save the state a last time, after polling has stopped."""
        self.spans.follow_clock()
        await self._counters.close(self._counts)
        self._note_unsaved()
        await self.spans.close()

    def _counts(self) -> list[Count]:
        running = list(self._hub.counts())
        counts = self._kept.to_save(running)
        return [*counts, self._committed.checkpoint(running)] if self._has_prev else counts
