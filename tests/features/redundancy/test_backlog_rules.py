"""A model of two gateways that poll one device, with slow commits, stalls and outages."""

import random
from types import SimpleNamespace

import pytest

from gateway.core import quality as q
from gateway.core.batch import Batch
from gateway.core.errors import RemoteProtocolError
from gateway.core.point import Layout
from gateway.core.snapshot import Snapshot
from gateway.features.redundancy.backlog.marks import MARKS_MAX, Mark, TimedMark, append_thinned, period_of
from gateway.features.redundancy.backlog.readings import PERIODS_MAX, Readings
from gateway.features.redundancy.backlog.report import Delivered, Report, decode_report, encode_report, pack
from gateway.features.redundancy.backlog.verdicts import Verdict, verdict_of
from tests.support.declared_limits import reaches

STEP_NS, STEPS, SCAN = 100_000_000, 2000, 10
LAYOUT = Layout(device="plc", scan="normal", points=())


@reaches(
    "gateway.features.redundancy.backlog.marks.MARKS_MAX",
    "gateway.features.redundancy.backlog.readings.PERIODS_MAX",
)
@pytest.mark.parametrize("seed", range(8))
def test_a_record_is_released_only_between_two_successive_scans_of_the_partner(seed):
    """The standby makes a record in every step. A commit's revision is the step in which it is applied."""
    rng, step = random.Random(seed), 0
    readings, snapshot = Readings(SimpleNamespace(monotonic_ns=lambda: step * STEP_NS)), Snapshot(LAYOUT)
    readings.watch(snapshot, SCAN * STEP_NS)
    marks, timed, scans, verdicts, partner = [], [], set(), {}, Report()
    for step in range(10, STEPS):
        if step % SCAN == 0:
            fault = rng.choice(["", "stall", "lost"]) if step % (6 * SCAN) == 0 else ""
            quality = q.BAD | q.COMM_LOST if fault else q.GOOD
            batch = Batch(
                layout=LAYOUT, values=(), received_ns=0, monotonic_ns=step * STEP_NS, quality=quality
            )
            if fault != "stall":
                snapshot.update(batch, step)
            if not fault:
                scans.add(step)
        request = step - rng.randint(2, 5)
        revision = rng.randint(request + 1, step - 1)
        if step % 7 == 0:
            append_thinned(marks, Mark(revision, (1, request), (1, step)))
        if step % 9 == 0:
            append_thinned(timed, TimedMark(revision, request * STEP_NS, step * STEP_NS))
            reads = {"plc": readings.update(timed, step * STEP_NS)}
            report = Report(streams={"rule": Delivered(0, revision, reads)})
            partner = decode_report(encode_report(report, ["plc"]), pack(["plc"]))
        while period := period_of(marks, (1, record := len(verdicts) + 1)):
            if (verdict := verdict_of(partner, "rule", ["plc"], period)) is Verdict.WAIT:
                break
            verdicts[record] = verdict
            assert verdict is Verdict.SEND or {record // SCAN * SCAN, -(-record // SCAN) * SCAN} <= scans
    missed = set(range(0, STEPS, SCAN)) - scans
    for record in range(1, STEPS - 60):
        assert verdicts[record] is Verdict.RELEASE or any(abs(record - scan) < 5 * SCAN for scan in missed)
        start, end = period_of(marks, (1, record))
        assert start < record < end
    assert len(marks) == MARKS_MAX
    assert len(readings.coverage.periods) == PERIODS_MAX
    oldest = min(record for record, verdict in verdicts.items() if verdict is Verdict.RELEASE)
    assert verdict_of(partner, "rule", ["plc"], (oldest - 1, oldest + 1)) is Verdict.SEND  # forgotten


@pytest.mark.parametrize("data", [b"", b"text", pack({"format": 2}), encode_report(Report(), ["a", "b"])])
def test_an_invalid_report_is_rejected(data):
    with pytest.raises(RemoteProtocolError):
        decode_report(data, pack(["a"]))
