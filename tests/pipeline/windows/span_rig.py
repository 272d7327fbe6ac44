"""A hub with calculated tags, windows and alarms, which can be restarted and reloaded."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from gateway.config.load import load
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Priority
from gateway.core.quality import BAD, COMM_LOST
from gateway.features.alarms.evaluation.alarm import ClockReading
from gateway.features.alarms.evaluation.layout_alarms import LayoutAlarms
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.plan import AlarmPlan
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.committed import committed_layouts
from gateway.pipeline.windows.engine import TimeWindows
from tests.pipeline.flow.hub_rig import Rig, S

ORIGIN_S = 20_000 * 86_400  # a midnight; the tests count seconds from here
METERS = ("a", "b", "c")
_HEAD = """\
version: 1
gateway: {name: gw1, time_zone: UTC}
links: {plc: {driver: modbus, host: 127.0.0.1}%s}
devices:
"""
ENERGY = 'at: "hr:2", type: uint32'
_READ = [
    'load: {at: "hr:0", type: uint16}',
    'peak: {at: "hr:1", type: uint16}',
    "energy: {%s}",
    'running: {at: "di:0"}',
]


class Result(NamedTuple):
    time_s: float
    value: Any
    quality: int
    cause: BatchCause
    published_s: float


class SpanSite:
    """The meters `a`, `b` and `c`, and further tags, given as {device/tag: keys}."""

    engine = TimeWindows
    meter_keys = ""
    commits = False  # the state of windows with their results
    stopped_ns = 0  # for the next start: when the previous run ended

    def __init__(self, directory: Path, tags: dict[str, str]) -> None:
        self._directory = directory
        self._records: list[Any] = []
        self.alarm_changes: list[tuple[float, Any]] = []
        self.step_ns = 0  # by which the wall clock has been set
        self.energy_keys = dict.fromkeys(METERS, ENERGY)  # this and `stations` apply to the next edit
        self.stations = {meter: unit for unit, meter in enumerate(METERS, 1)}
        self._compile(tags)
        self.start(0)

    def _compile(self, tags: dict[str, str], **options: Any) -> None:
        devices = defaultdict(list, {meter: [", ".join(_READ) % self.energy_keys[meter]] for meter in METERS})
        for name, keys in tags.items():
            device, tag = name.split("/")
            devices[device].append(f"{tag}: {{{keys}}}")
        text = _HEAD % (", s7: {driver: s7, host: 127.0.0.1}" if "s7" in devices else "")  # it has arrays
        for device, lines in devices.items():
            unit = self.stations.get(device)
            link = (
                f"link: plc, unit: {unit}, {self.meter_keys}"
                if device in METERS
                else "link: s7, "
                if device == "s7"
                else ""
            )
            text += f"  {device}: {{{link}tags: {{{', '.join(lines)}}}}}\n"
        (self._directory / "gateway.yaml").write_text(text)
        self.compiled = compile_site(load(self._directory, kinds()), **options)
        self._meters = {
            layout.device: layout for link in self.compiled.links.values() for layout in link.layouts
        }

    def start(self, at_s: float, counts: Any = (), alarms: Any = ()) -> None:
        self.rig = Rig(layouts=())
        self.hub, self.clock = self.rig.hub, self.rig.clock
        self.rig.journal.records = self._records
        self.clock.now_ns = _ns(at_s)
        self.clock.wall_ns = lambda: self.clock.now_ns + self.step_ns
        self._connect(counts)
        self.alarms = AlarmRegister(self._on_alarm)
        if (plan := self.compiled.plan(AlarmPlan)) is not None:
            self.alarms.set(plan.specs(), self._now(), known=alarms)
            for planned in plan.layouts:
                by_column = [[self.alarms.get(spec.name) for spec in specs] for specs in planned.specs]
                process = LayoutAlarms(
                    self.alarms, planned.columns, by_column, self.hub.derived.proven_value
                ).process
                self.hub.image.snapshot(planned.layout).watchers = (partial(process, clock=self._now),)

    def _connect(self, counts: Any, before: TimeWindows | None = None) -> None:
        columns = {layout: tuple(range(len(layout))) for layout in self.compiled.layouts}
        self.rig.connect(Stream("all", ReportPolicy(), Priority.NORMAL, columns), layouts=tuple(columns))
        self.hub._calculate(self.compiled.virtual, counts)
        self.windows = self.engine(
            self.compiled.windows,
            wall_ns=self.clock.wall_ns(),
            monotonic_ns=self.clock.now_ns,
            counts=counts,
            stopped_ns=self.stopped_ns,
            committed=committed_layouts(self.compiled.windows) if self.commits else (),
        )
        self.stopped_ns = 0
        if before is not None:
            self.windows.adopt(before, self.clock.now_ns)
        self.hub.derived.replace_windows(self.windows)

    def _now(self) -> ClockReading:
        return ClockReading(self.clock.wall_ns(), self.clock.now_ns)

    def _on_alarm(self, *change: Any) -> None:
        self.alarm_changes.append((self.now_s, change[0]))

    @property
    def now_s(self) -> float:
        return (self.clock.now_ns - _ns(0)) / S

    def saved(self) -> list[Count]:
        counts = [*self.hub.counts(), *self.windows.states_to_save(self.clock.monotonic_ns)]
        return msgspec.json.decode(msgspec.json.encode(counts), type=list[Count])

    def restart(self, off_s: float = 0) -> None:
        self.start(self.now_s + off_s, self.saved(), [alarm.state for alarm in self.alarms.all()])

    def edit_while_stopped(self, tags: dict[str, str]) -> None:
        saved = self.saved()
        self._compile(tags)
        self.start(self.now_s, saved)

    def reload(self, tags: dict[str, str]) -> None:
        self._compile(tags, layouts_known=self.compiled.layouts)
        self._connect(list(self.hub.counts()), self.windows)

    def wait_until(self, at_s: float) -> None:
        self.rig.run_until(_ns(at_s))
        self.alarms.due(self._now())

    def read(self, meter: str, values: dict[str, Any] | None, qualities: Any = None) -> None:
        """Put a scan, or the loss of the meter. Tags that are left out are 0."""
        tags = self._meters[meter].index
        if values is None:
            self._put(meter, values=(None,) * len(tags), quality=BAD | COMM_LOST)
        else:
            row = tuple(({"running": False} | values).get(tag, 0) for tag in tags)
            quality = tuple(qualities.get(tag, 0) for tag in tags) if qualities else 0
            self._put(meter, values=row, quality=quality)

    def run(self, seconds: int, **meters: dict[str, Any] | None) -> None:
        for _ in range(seconds):
            for meter, values in meters.items():
                self.read(meter, values)
            self.wait_until(self.now_s + 1)

    def report(self, meter: str, at_s: float, energy: int) -> None:
        columns, time_ns = (self._meters[meter].index["energy"],), _ns(at_s)
        self._put(
            meter,
            values=(energy,),
            columns=columns,
            kind=BatchKind.EVENT,
            cause=BatchCause.EVENT,
            source_time_ns=time_ns,
        )

    def late_peak(self, meter: str, at_s: float, value: int) -> None:
        columns = (self._meters[meter].index["peak"],)
        self._put(
            meter,
            values=(value,),
            columns=columns,
            kind=BatchKind.EVENT,
            cause=BatchCause.HISTORY,
            source_time_ns=_ns(at_s),
        )

    def _put(self, meter: str, **fields: Any) -> None:
        now = self._now()
        self.hub.put(
            Batch(
                layout=self._meters[meter], received_ns=now.wall_ns, monotonic_ns=now.monotonic_ns, **fields
            )
        )

    def results(self) -> dict[str, list[Result]]:
        results = defaultdict(list)
        for _, _, batch in self._records:
            for point, value, quality, time_ns in batch.rows():
                time_s, published_s = (
                    (ns - _ns(0)) / S for ns in (batch.time_ns(time_ns), batch.received_ns)
                )
                results[point.name].append(Result(time_s, value, quality, batch.cause, published_s))
        return results

    def forget_results(self) -> None:
        self._records.clear()

    def series(self, name: str) -> list[tuple[float, Any, int]]:
        return [result[:3] for result in self.results()[name]]

    def raised(self) -> set[str]:
        return {state.name.partition(":")[0] for _, state in self.alarm_changes if state.is_active}

    def current(self, name: str) -> tuple[Any, int]:
        reading = self.hub.image.find(*name.split("/"))
        return reading.value, reading.quality


class CommittingSite(SpanSite):
    commits = True


def _ns(seconds: float) -> int:
    return ORIGIN_S * S + round(seconds * S)
