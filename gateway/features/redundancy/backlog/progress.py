"""This gateway's side of the comparison: its marks, its readings, and how far each stream has got."""

from __future__ import annotations

from collections.abc import Iterator
from functools import lru_cache
from typing import Final, NamedTuple

from gateway.api.ports import Configuration, Ports
from gateway.core.health.accounting import DropReason
from gateway.core.point import Layout, Priority
from gateway.disk.record import Position
from gateway.features.redundancy.backlog.marks import Mark, Period, TimedMark, append_thinned, period_of
from gateway.features.redundancy.backlog.outbox import PairOutbox
from gateway.features.redundancy.backlog.readings import SCAN_WAIT_NS, Readings, layout_key
from gateway.features.redundancy.backlog.report import Delivered, Reads, Report
from gateway.pipeline.delivery.deliveries import Deliveries, Delivery
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.plan.subscriptions import LANES

OPEN_END: Final = 1 << 62  # the sequence number at the end of a duty that has not ended
_DUTIES: Final = 16  # older ones are merged
_SPARE_REPLACED: Final = 16  # replaced layouts that are kept, beyond one for each current layout
_EVICTIONS: Final = (DropReason.BUFFER_FULL, DropReason.TOO_OLD, DropReason.DISK_FULL)
_DAMAGE: Final = (DropReason.UNSTORED, DropReason.DAMAGED)
_stored_layout_key: Final = lru_cache(maxsize=4096)(layout_key)


class _Checkpoint(NamedTuple):
    """The readings whose records end at a position."""

    revision: int
    position: Position
    reads: Reads


def _layouts_with_totals(plan: VirtualPlan) -> Iterator[Layout]:
    names: set[str] = set()
    for point in plan.points:
        if "prev" in point.names or any(source.tag in names for source in point.inputs):
            names.add(point.shown.point.name)
    return (layout for layout in plan.layouts if any(point.name in names for point in layout.declared_points))


class Progress:
    """Builds this gateway's reports."""

    def __init__(self, ports: Ports) -> None:
        self.marks: list[Mark] = []
        self.readings: dict[str, Readings] = {}  # by the layout's key
        # the drivers' layouts that reloads have removed, oldest first
        self.replaced: dict[str, Readings] = {}
        self.notes: frozenset[str] = frozenset()  # the layouts of features' events and servers' own events
        self.facts: frozenset[str] = frozenset()  # these, and the triggered records
        self.spans: frozenset[str] = frozenset()  # the layouts with results of finished spans
        self.stored: frozenset[str] = frozenset()  # the layouts of tags without a device
        self._ports: Final = ports
        self._hub: Final = ports.host(Hub)
        self._journal: Final = ports.host(Journal)
        self._deliveries: Final = ports.host(Deliveries)
        self._totals: frozenset[str] = frozenset()  # the layouts with values that depend on `prev`
        self._totals_after: Position | None = None  # until then, they continue from before the start
        self._image: Image | None = None
        self._keys: dict[Layout, str] = {}
        self._timed: Final[list[TimedMark]] = []
        self._duties: Final[list[tuple[Position, Position]]] = []
        self.recalls = 0  # as `Report.recalls`
        self._checkpoints: list[_Checkpoint] = []
        self._durable: Reads = {}
        self._streams: dict[str, Delivered] = {}
        self._losses: dict[str, tuple[int, int]] = {}  # by stream: the evicted and the damaged records

    def key_of(self, layout: Layout) -> str:
        """Return the key of a layout, which may be from the journal."""
        return self._keys.get(layout) or _stored_layout_key(layout)

    def outboxes(self) -> Iterator[tuple[Delivery, PairOutbox]]:
        """Yield all deliveries with their outboxes."""
        for delivery in self._deliveries.every():
            if isinstance(delivery.outbox, PairOutbox):
                yield delivery, delivery.outbox

    def follow_configuration(self) -> None:
        """Track the layouts and streams of the running configuration."""
        for delivery, outbox in self.outboxes():
            outbox.key = f"{delivery.lane.name} {self._deliveries.consumers.label(delivery.kept.name)}"
            outbox.has_current_values = (rule := delivery.kept.rule) is not None and not rule.model.table
        image, compiled = self._hub.image, self._ports.host(Configuration).compiled()
        if image is self._image or not all(map(image.has, compiled.layouts)):
            return
        self._image = image
        self._keys = {layout: layout_key(layout) for layout in compiled.journal_layouts}
        self._replace_readings()
        memory = {name for name in compiled.links if compiled.site.links[name].driver == "memory"}
        self.stored = frozenset(self.key_of(each) for name in memory for each in compiled.links[name].layouts)
        for name, link in compiled.links.items():
            # Tags without a device cannot be lost, so they count as calculated.
            for layout in () if name in memory else link.layouts:
                scan = compiled.site.scans.get(layout.scan)
                every_ns = None if scan is None else scan.every_ns
                self.readings[self._keys[layout]].watch(image.snapshot(layout), every_ns)
        self._totals = frozenset(map(self.key_of, _layouts_with_totals(compiled.virtual)))
        self.spans = frozenset(key for layout, key in self._keys.items() if layout.is_of_spans)
        self.notes = frozenset(map(self.key_of, compiled.notes))
        self.facts = self.notes | frozenset(map(self.key_of, compiled.supplied))

    def _replace_readings(self) -> None:
        """Keep the periods of replaced layouts too, because their records may still wait for a receiver."""
        previous, clock = self.readings, self._ports.clock
        self.readings = {key: previous.get(key) or Readings(clock) for key in self._keys.values()}
        for key in self.replaced.keys() & self.readings.keys():
            self.readings[key].coverage = self.replaced.pop(key).coverage
        for key, readings in previous.items():
            if key not in self.readings and readings.snapshot is not None:
                self.replaced[key] = readings
        self.replaced = dict(list(self.replaced.items())[-len(self.readings) - _SPARE_REPLACED :])

    def restore(self, previous: Report) -> None:
        """Continue from the last report of an earlier run."""
        journal = self._journal
        if journal.is_new or previous.epoch >= journal.epoch:
            return
        self.marks = list(previous.marks)
        # It may have published without a majority after that report.
        unreported = self.marks[-1].before if self.marks else (0, 0)
        self._duties[:0] = [*previous.duties, (unreported, (journal.epoch - 1, OPEN_END))]
        if journal.missing_records or journal.counted_epoch != previous.epoch + 2:
            return  # the journal may lack records of those readings
        self._durable = previous.durable
        for key in previous.durable.keys() & self.readings.keys():
            self.readings[key].coverage = previous.durable[key]
        spilled = f"{Priority.SPILLED.name} "
        self._streams = {key: item for key, item in previous.streams.items() if not key.startswith(spilled)}

    def trust_totals(self) -> None:
        """Record that this gateway's totals are those of the pair from now on."""
        self._totals_after = self._totals_after or self._hub.position

    def is_outdated(self, key: str, position: Position) -> bool:
        """Return whether a record has totals that lack what the partner counted before this run."""
        if key not in self._totals or position[0] != self._journal.epoch:
            return False
        return self._totals_after is None or position <= self._totals_after

    def start_duty(self) -> None:
        """Record that this gateway publishes from now on."""
        self.trust_totals()
        self._duties.append((self._hub.position, (self._journal.epoch, OPEN_END)))
        self._merge_duties()

    def end_duty(self) -> None:
        """Record that this gateway has stopped publishing."""
        self._duties[-1] = self._duties[-1][0], self._hub.position

    def _merge_duties(self) -> None:
        while len(self._duties) > _DUTIES:
            first, second = self._duties[:2]
            self._duties[:2] = [(min(first[0], second[0]), max(first[1], second[1]))]

    def was_on_duty(self, position: Position) -> bool:
        """Return whether this gateway may have been publishing when it made a record."""
        if position[0] != self._journal.epoch and (not self.marks or position <= self.marks[0].before):
            return True
        return any(after < position <= upto for after, upto in self._duties)

    def sources(self, period: Period) -> Iterator[str]:
        """Yield the drivers' layouts that this gateway may have read in a period."""
        start_ns = next((m.request_ns for m in reversed(self._timed) if m.revision <= period[0]), None)
        for key, readings in self.readings.items():
            if readings.snapshot is None or (readings.every_ns or 0) > SCAN_WAIT_NS:
                continue
            if start_ns is None or readings.read_ns >= start_ns:
                yield key

    def add_mark(self, revision: int, before: Position, request_ns: int) -> None:
        """Record that the last report was committed. It was built at `before` and `request_ns`."""
        append_thinned(self.marks, Mark(revision, before, self._hub.position))
        append_thinned(self._timed, TimedMark(revision, request_ns, self._ports.clock.monotonic_ns()))
        for key in self._losses:
            self._streams.setdefault(key, Delivered(revision, 0, {}))

    def report(self) -> Report:
        """Return the current report."""
        now_ns, end, journal = self._ports.clock.monotonic_ns(), self._hub.position, self._journal
        reads = {
            key: readings.coverage
            if self._totals_after is None and key in self._totals
            else readings.update(self._timed, now_ns)
            for key, readings in self.readings.items()
        }
        if self._timed:
            for key, readings in self.replaced.items():
                reads[key] = readings.coverage._replace(decided=self._timed[-1].revision)
            append_thinned(self._checkpoints, _Checkpoint(self._timed[-1].revision, end, reads))
        unwritten = [journal.committed(lane) for lane in LANES if journal.committed(lane) < journal.end(lane)]
        oldest = min(unwritten, default=end)
        if journal.failure is None and (checkpoint := self._checkpoint(oldest)) is not None:
            self._durable = checkpoint.reads
        streams, losses, self._streams, self._losses = self._streams, self._losses, {}, {}
        for delivery, outbox in self.outboxes():
            if not delivery.cursor.is_configured:
                continue
            key, dropped, finished = outbox.key, outbox.counts.dropped, outbox.finished_upto(end)
            oldest = min(oldest, finished)
            evicted, damaged = (sum(dropped[reason] for reason in kind) for kind in (_EVICTIONS, _DAMAGE))
            self._losses[key], before = (evicted, damaged), losses.get(key, (0, 0))
            if key not in streams or damaged != before[1]:
                continue  # its claims start at the next mark
            delivered = streams[key]
            if evicted != before[0]:
                if (period := period_of(self.marks, delivery.cursor.dropped_upto)) is None:
                    continue
                delivered = delivered._replace(since=max(delivered.since, period[1]))
            if (checkpoint := self._checkpoint(finished)) is not None:
                delivered = Delivered(delivered.since, checkpoint.revision, checkpoint.reads)
            self._streams[key] = delivered
        self._checkpoints = [checkpoint for checkpoint in self._checkpoints if checkpoint.position > oldest]
        self._merge_duties()
        return Report(
            streams=self._streams,
            durable=self._durable,
            marks=self.marks,
            duties=self._duties,
            epoch=end[0],
            recalls=self.recalls,
        )

    def _checkpoint(self, upto: Position) -> _Checkpoint | None:
        return next((point for point in reversed(self._checkpoints) if point.position <= upto), None)
