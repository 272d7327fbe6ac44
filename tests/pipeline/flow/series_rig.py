"""Feed series of values to the swinging door and the anomaly detectors."""

from __future__ import annotations

from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.core.quality import GOOD
from gateway.pipeline.flow.calculated.detection import DetectorSettings
from gateway.pipeline.flow.calculated.detectors import DetectorRunner
from gateway.pipeline.flow.reporting.bends import BendReporter
from gateway.pipeline.flow.reporting.report import ReportOn, ReportPolicy

S = 1_000_000_000


def layout(*deadbands, kind=ValueType.FLOAT):
    points = [Point(device="d", tag=f"t{n}", type=kind, deadband=band) for n, band in enumerate(deadbands)]
    return Layout(device="d", scan="s", points=points)


def scan(layout, at_s, *values, quality=GOOD):
    return Batch(layout=layout, values=values, received_ns=at_s * S, monotonic_ns=at_s * S, quality=quality)


def reported_values(layout, rows, **policy):
    """Offer one scan per second, as the hub does, and return (second, tag, value) for each reported value."""
    reporter = BendReporter(layout, policy=ReportPolicy(on=ReportOn.BEND, **policy))
    reports = []
    for second, row in enumerate(rows):
        batch = row if isinstance(row, Batch) else scan(layout, second, *row)
        out = [reporter.offer(batch, second * S)]
        if reporter.deadline_ns <= second * S:
            out.append(reporter.due(second * S))
        for report in filter(None, out):
            reports += [(report.received_ns // S, point.tag, value) for point, value, _, _ in report.rows()]
    return reports


DAY_S, SECOND_NS = 86_400, 1_000_000_000


def scores(function, rows, *, every_s, learn_s=7 * DAY_S, deadband=0.0):
    """Yield the detector's result for each row, or None while its quality is not good."""
    at_work = DetectorRunner(DetectorSettings(function, learn_s, deadband))
    for number, row in enumerate(rows):
        now_ns = int(number * every_s * SECOND_NS)
        value, quality = at_work.evaluate(row, now_ns, now_ns)
        yield None if quality else value
