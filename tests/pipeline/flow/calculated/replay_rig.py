"""Two stations and a polled controller with tags that are calculated from them, behind a real hub."""

from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import msgspec

from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.point import Priority
from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.flow.hub_plan import EarlierState, HubPlan
from gateway.pipeline.flow.reporting.report import ReportPolicy
from gateway.pipeline.flow.streams.stream import Stream
from gateway.pipeline.flow.times.source_times import TimePolicy
from gateway.pipeline.flow.values.image import Image
from tests.features.alarms.alarm_rig import compile_config
from tests.pipeline.flow.hub_rig import MS, Rig, S

LOST = q.BAD | q.COMM_LOST
SITE = """
version: 1
gateway: {name: gw}
links:
  rtu: {driver: iec104, host: 127.0.0.1}
  plc: {driver: modbus, host: 127.0.0.1}
devices:
  x:
    link: rtu
    common_address: 1
    tags: {a: {at: 1, type: single}, b: {at: 2, type: single}, u: {at: 3, type: float}}
  y:
    link: rtu
    common_address: 2
    tags: {a: {at: 1, type: single}, b: {at: 2, type: single}}
  plc: {link: plc, unit: 1, tags: {on: {at: "di:0"}}}
  bay:
    tags:
      own:    {expr: "any(x/a, x/b)"}
      group:  {expr: "any(x/a, y/a, y/b)"}
      both:   {expr: x/b and y/a, result: bool}
      nested: {expr: "all(own, not both, x/u > 1)"}
      load:   {expr: x/u * 2 if y/b else x/u}
      double: {expr: 2 * x/u}
      mixed:  {expr: x/a or plc/on, result: bool}
      trips:  {expr: prev + (1 if own and not prev(own) else 0), start: 0}
"""


class Record(NamedTuple):
    time_ns: int
    value: object
    quality: int
    cause: BatchCause
    has_device_time: bool


@cache
def compiled(text):
    with TemporaryDirectory() as folder:
        return compile_config(Path(folder), text)


class ReplayRig:
    def __init__(self, text=SITE, *, now_ns=56 * 365 * 86_400 * S, counts=(), positions=(), **policy):
        self.site, self.policy, self.rig = compiled(text), policy, Rig(layouts=())
        self.hub = self.rig.hub
        self.rig.clock.now_ns = now_ns
        self.text = text
        self.positions = dict(positions)  # as in the journal
        self.hub.derived.on_edges = self._commit
        self.configure(counts, dict(positions))

    def _commit(self):
        self.positions |= self.hub.derived.take_replay_positions()

    def restarted(self, *, is_killed=False):
        """Return the next run, which has read nothing yet."""
        if not is_killed:
            self.hub.derived.finish_replays()
        counts = msgspec.json.decode(msgspec.json.encode([*self.hub.counts()]), type=list[Count])
        self._commit()
        now_ns = self.now + 30 * S
        return ReplayRig(self.text, now_ns=now_ns, counts=counts, positions=self.positions, **self.policy)

    def configure(self, counts=(), positions=()):
        site = self.site
        columns = {layout: tuple(range(len(layout))) for layout in site.layouts}
        stream = Stream(name="all", policy=ReportPolicy(), lane=Priority.NORMAL, columns=columns)
        station = TimePolicy(link="rtu", **{"replays_events": True, **self.policy})
        policies = {
            layout: TimePolicy(link="plc") if layout.device.startswith("plc") else station
            for layout in site.layouts
            if layout.device != "bay"
        }
        plan = HubPlan(
            image=Image(site.layouts),
            streams=[(stream, [self.rig.box])],
            calculated=site.virtual,
            time_policies=policies,
        )
        self.hub.configure(plan, EarlierState(counts=counts, positions=dict(positions)))

    @property
    def now(self):
        return self.rig.clock.now_ns

    def wait(self, ms):
        end_ns = self.now + ms * MS
        while (second_ns := (self.now // S + 1) * S) <= end_ns:
            self.rig.run_until(second_ns)
            self.hub.each_second()
        self.rig.run_until(end_ns)

    def put(self, rows, cause=BatchCause.EVENT, quality=0, time_quality=0, *, is_retained=False, is_new=True):
        """Put (device/tag, value, device time) as one batch."""
        names, values, times = zip(*rows, strict=True)
        places = [self.hub.image.place(*name.split("/")) for name in names]
        batch = Batch(
            layout=places[0][0], columns=tuple(column for _, column in places), values=values,
            quality=quality, kind=BatchKind.EVENT, cause=cause, source_time_ns=times if any(times) else None,
            received_ns=self.now, monotonic_ns=self.now, is_late=cause is BatchCause.HISTORY and is_new,
            time_quality=time_quality, is_retained=is_retained,
        )  # fmt: skip
        self.hub.put(batch)

    def respond(self, values):
        self.put([(name, value, None) for name, value in values.items()], BatchCause.INTERROGATION)

    def lose(self, names):
        self.put([(name, None, None) for name in names], quality=LOST)

    def scan(self, *, on):
        self.rig.put(self.hub.image.place("plc", "on")[0], on)

    def current(self, tag):
        reading = self.hub.image.find("bay", tag)
        return reading.value, reading.quality

    def records(self, tag):
        """Return the records of a calculated tag, in the order in which they were published."""
        return [
            Record(at or batch.received_ns, value, quality, batch.cause, at is not None)
            for _, _, batch in self.rig.journal.records
            for point, value, quality, at in batch.rows()
            if point.name == f"bay/{tag}"
        ]

    def late(self, tag):
        return [record[:3] for record in self.records(tag) if record.cause is BatchCause.HISTORY]


X, Y = {"x/a": False, "x/b": False, "x/u": 1.0}, {"y/a": False, "y/b": False}
PULSES = [True, False, True, False]
PARTIAL = q.UNCERTAIN | q.PARTIAL


def started(text=SITE, **policy):
    rig = ReplayRig(text, **policy)
    rig.respond(X)
    rig.respond(Y)
    rig.scan(on=False)
    rig.wait(5000)
    return rig


def replay(rig, values, cause=BatchCause.HISTORY, step_ns=S):
    """Cut station x off, and replay values of x/a. Return their times."""
    rig.lose(X)
    times = [rig.now + S + number * step_ns for number in range(len(values))]
    rig.wait(8000)
    rig.scan(on=False)
    rig.put([("x/a", value, at) for value, at in zip(values, times, strict=True)], cause)
    rig.respond(X | {"x/a": values[-1]})
    return times
