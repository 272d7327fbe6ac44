"""Runs open spans and a served counter for some seconds, in this release or an earlier one.

It reads a job from stdin and writes the new state to stdout. It uses only what both releases have.
"""

import sys
from pathlib import Path

import msgspec

from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.pipeline.flow.calculated.counters import Count as SavedState
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.windows.held_results import HeldResults
from gateway.pipeline.windows.paired import PairedWindows
from gateway.pipeline.windows.partner_state import Provenance, SharedTag

try:
    from gateway.pipeline.flow.calculated.resettable_counters import Count, ResettableCounters
except ModuleNotFoundError:  # up to 0.5.0
    from gateway.pipeline.flow.resettable_counters import Count, ResettableCounters

S = 1_000_000_000


class Job(msgspec.Struct):
    directory: str
    second: int
    readings: list[int]
    states: list[SavedState] = []
    counts: dict[str, Count] = {}
    partner: bytes = b""  # the partner's tags, as MessagePack
    results: dict[str, tuple[float | None, int]] = {}


def run(job: Job) -> Job:
    compiled = compile_site(load(Path(job.directory), kinds()))
    now_ns, layout = job.second * S, compiled.links["bus"].layouts[0]
    windows = PairedWindows(compiled.windows, wall_ns=now_ns, monotonic_ns=now_ns, counts=job.states)
    windows.held = HeldResults(lambda: False)
    served, results = ResettableCounters(compiled.tallies, job.counts), {}
    if job.partner:
        tags = msgspec.msgpack.decode(job.partner, type=list[SharedTag])
        list(windows.follow("meter", tags, Provenance.CHECKPOINT, now_ns))
    for reading in job.readings:
        batch = Batch(layout=layout, values=(reading, reading), received_ns=now_ns, monotonic_ns=now_ns)
        now_ns += S
        for result in (*served.after(batch), *windows.after(batch), *windows.due(now_ns, now_ns)):
            for point, value, quality, _ in result.rows():
                results["served" if result.layout.is_inner else point.tag] = value, quality
    partner = msgspec.msgpack.encode(windows.export("meter", now_ns))
    states = list(windows.states_to_save(lambda: now_ns))
    return Job(job.directory, now_ns // S, [], states, served.to_save(), partner, results)


if __name__ == "__main__":
    sys.stdout.buffer.write(msgspec.json.encode(run(msgspec.json.decode(sys.stdin.buffer.read(), type=Job))))
