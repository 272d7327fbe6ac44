"""Carries the time windows from one configuration and one run to the next."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import UTC
from itertools import chain
from typing import TYPE_CHECKING, Final

from gateway.core.clock import Clock, wall_ns_at
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.point import Layout
from gateway.pipeline.delivery.counters import CounterStore
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.subscriptions import LANES
from gateway.runtime.committed_counts import CommittedCounts, continued, has_checkpoint
from gateway.runtime.store import Store

if TYPE_CHECKING:
    from gateway.pipeline.windows.engine import TimeWindows

_PREFIX: Final = "~"  # of the keys of positions


class WindowState:
    """Loads, reattaches and saves the open spans, including those that have no owner."""

    def __init__(
        self, *, hub: Hub, store: Store, clock: Clock, gate: OutputGate, spans: CounterStore
    ) -> None:
        self._hub: Final = hub
        self._store: Final = store
        self._clock: Final = clock
        self._gate: Final = gate
        self._spans: Final = spans
        self.windows: TimeWindows | None = None  # has no groups if it only keeps spans without an owner
        segments = [segment for lane in LANES for segment in store.journal.segments(lane)[-2:]]
        # time of the previous run's last record
        self._stopped_ns = max([segment.last_time_ns for segment in segments], default=0)
        records = spans.read()
        # held until the first configuration is applied
        self._saved = continued(records, store.journal.positions, _PREFIX)
        self._has_spans: Final = bool(self._saved)
        self._had_checkpoint: Final = has_checkpoint(records)
        self._is_configured = False
        self._committed: Final = CommittedCounts(hub.run_id, _PREFIX)
        self._layouts: frozenset[Layout] = frozenset()
        self._positions: dict[str, bytes] = {}  # not yet in the journal

    def commit_with_results(self, compiled: CompiledSite) -> frozenset[Layout]:
        """Select and return the layouts whose state goes into the journal. Call it before `resume`."""
        self._layouts = frozenset()
        if compiled.windows is not None:
            from gateway.pipeline.windows.committed import committed_layouts

            self._layouts = committed_layouts(compiled.windows)
        if self._is_configured:
            if self._layouts:  # the journal continues only a checkpoint, and lacks what an edit displaces
                self._spans.save_next()
        elif self._layouts or self._had_checkpoint:  # before this run replaces the previous one's positions
            self._spans.check_disk((*self._saved, self._committed.checkpoint(())))
        self._is_configured = True
        return self._layouts

    def take_positions(self) -> dict[str, bytes]:
        """Return the positions for the state of the groups that have changed since the last call."""
        positions, self._positions = self._positions, {}
        if self.windows is not None and (counts := self.windows.take_unsaved()):
            positions |= self._committed.positions(counts)
        return positions

    def resume(self, compiled: CompiledSite, counts: Iterable[Count]) -> TimeWindows | None:
        """Return the windows of a configuration. `counts` are the records of the file of totals."""
        saved, self._saved = (*counts, *self._saved), ()
        self.windows, self._stopped_ns = self._create_windows(compiled, saved), 0
        return None if compiled.windows is None else self.windows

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
            wall_ns=wall_ns_at(clock, now_ns),
            monotonic_ns=now_ns,
            is_synchronised=compiled.site.journal.unsynchronised != "mark" or clock.is_synchronised(),
            counts=saved,
            stopped_ns=self._stopped_ns,
            # a run that continues an epoch is later than the run that stored it
            epoch=self._store.journal.epoch + self._store.journal.continues_epoch,
            committed=self._layouts,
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

    def report_ownerless(self) -> None:
        """Report the spans that have no owner in the hub's new configuration."""
        if (windows := self.windows) is not None:
            identities = windows.kept.identities(windows.plan)
            self._store.ownerless.report("open windows", identities, windows.kept.discard)

    def discard_displaced(self) -> None:
        """Delete the spans of earlier calculations."""
        if self.windows is not None:
            self.windows.kept.discard_displaced(self.windows.plan)

    def maintain(self) -> None:
        """Start the save that is due. Called once per second."""
        if self.windows is not None:
            self._spans.save_soon(self.windows.pop_finished_ns())
        self._spans.maintain(self._states)

    def warnings(self) -> Iterator[str]:
        """Yield a warning if the file cannot be saved, or was damaged."""
        if self._spans.error and self.windows is not None:
            yield f"open windows cannot be saved: {self._spans.error}"
        if self._spans.damage and self.windows is not None:
            yield f"the open windows of the previous run are lost: {self._spans.damage}"

    async def close(self) -> None:
        """Save the spans a last time, after polling has stopped."""
        await self._spans.close(self._states)

    def follow_clock(self) -> None:
        """Apply a clock step to the windows, so that their spans are not saved with outdated times."""
        clock, windows = self._clock, self.windows
        if (
            windows
            and windows.plan.groups
            and windows.is_clock_stepped(clock.wall_ns(), clock.monotonic_ns())
        ):
            self._hub.derived.on_clock_step()

    def _states(self) -> Iterable[Count]:
        if self.windows is None:
            return ()
        states = self.windows.states_to_save(self._clock.monotonic_ns)
        if not self._layouts:
            return states
        self._positions = self.take_positions()  # they are older than this checkpoint
        return chain([self._committed.checkpoint(())], states)
