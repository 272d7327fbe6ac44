"""Benchmark: the cost of durability.

Measures commits against the raw disk and SQLite, CPU per record, and replay.

`python -m bench.pipeline.journal [--directory DIR] [--seconds 2]` prints its own table; the rows of
`script/bench` use the same functions.
"""

from __future__ import annotations

import argparse
import os
import queue
import shutil
import sqlite3
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import msgspec

from bench.harness.formula import POSITION, SERIES, Mode, compute_registers
from bench.harness.sites import SiteSpec, Topics, write_site
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.core.point import Layout, Priority
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.record import SegmentRecord
from gateway.pipeline.delivery.deliveries import unacknowledged_ranges
from gateway.pipeline.flow.outboxes.outbox import Outbox, Replay
from gateway.pipeline.journal import codec
from gateway.pipeline.journal.cursor import Cursor, OverflowPolicy
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.settings import JournalSettings
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import LANES, buffer_bytes, stream_name
from gateway.runtime.store import Store

N = Priority.NORMAL
UNITS = 100
POINTS = 100
READS = 400  # number of distinct reads before they repeat
SLICE = 10  # consecutive groups per pipelined sample
Calls = queue.SimpleQueue[Callable[[], None]]


class CommitTimes(msgspec.Struct, frozen=True):
    """Commit latencies in µs for groups of `together` batches, measured alternately on the same disk."""

    together: int
    bare: list[float]  # write and fdatasync of the same number of bytes
    ours: list[float]  # journal: from the first append until the caller knows that it is durable
    sqlite: list[float]  # WAL, synchronous FULL, one row per batch
    stream_bare: list[float]  # raw disk with consecutive groups: mean time per group of each sample
    stream_ours: list[float]  # journal, appending the next group while the previous one is being written

    @property
    def ratio(self) -> float:
        """The median time of the journal divided by that of the raw disk, for consecutive groups."""
        return compute_percentile(self.stream_ours, 0.5) / compute_percentile(self.stream_bare, 0.5)


class BatchCpuTimes(msgspec.Struct, frozen=True):
    """The CPU time in µs per batch of 100 points. `size` is the encoded size in bytes."""

    size: int
    append: float  # on the event loop's thread
    whole: float  # on all threads, until the batch is durable
    encode: float
    decode: float
    read: float


class ReplayResult(msgspec.Struct, frozen=True):
    """The result of replaying a backlog from segments to ready messages, each acknowledged immediately."""

    points: int
    cpu_s: float
    wrong: int

    @property
    def points_per_s(self) -> float:
        """The replay rate on one core."""
        return self.points / self.cpu_s


def compute_percentile(samples: Sequence[float], share: float) -> float:
    """Return a percentile by the nearest-rank method."""
    return sorted(samples)[min(len(samples) - 1, int(len(samples) * share))]


def write_and_compile_site(folder: Path, **changes: Any) -> CompiledSite:
    """Write and compile the site configuration that the benchmarks use."""
    spec = SiteSpec(devices=UNITS, registers=POINTS, scan="continuous", topics=Topics.DEVICE, **changes)
    return compile_site(load(write_site(folder, spec, modbus_ports=[1502], mqtt_port=1883), kinds()))


def generate_batches(
    layouts: Sequence[Layout], epoch: int, count: int, *, first_seq: int = 1
) -> Iterator[Batch]:
    """Yield batches as the plant would have served them, one unit after another."""
    by_unit = {int(layout.device[3:]): layout for layout in layouts if layout.scan == "flat"}
    registers = {
        (unit, read): tuple(compute_registers(read, unit=unit, count=POINTS, mode=Mode.ALL))
        for unit in by_unit
        for read in range(1, READS + 1)
    }
    units = sorted(by_unit)
    for number in range(count):
        unit, read = units[number % len(units)], number // len(units) % READS + 1
        yield Batch(
            layout=by_unit[unit], values=registers[unit, read], received_ns=time.time_ns(),
            monotonic_ns=time.monotonic_ns(), epoch=epoch, seq=first_seq + number,
        )  # fmt: skip


def is_valid_read(values: Sequence[object]) -> bool:
    """Return whether `values` are the registers of some read of a unit."""
    position = POSITION.get(values[0]) if isinstance(values[0], int) else None
    return (
        position is not None
        and len(values) == POINTS
        and tuple(values) == SERIES[position : position + POINTS]
    )


@contextmanager
def open_journal(folder: Path, **settings: Any) -> Iterator[tuple[Journal, Cursor, Calls, CompiledSite]]:
    """Open a standalone journal.

    Yield it with the cursor of the site's rule, its callback queue and the compiled site.
    """
    calls: Calls = queue.SimpleQueue()
    compiled = write_and_compile_site(folder / "site")
    (rule,) = compiled.site.publish
    journal = Journal(
        folder / "journal", filesystem=RealFileSystem(), lanes=(N,), settings=JournalSettings(**settings),
        config_version="bench", notify=calls.put, clock=SystemClock(),
    )  # fmt: skip
    journal.register(compiled.layouts)
    journal.open()
    name = stream_name(rule)
    cursor = journal.cursor(
        name, lane=N, streams=frozenset({name}), keep_ns=1 << 62, max_bytes=1 << 40, full=OverflowPolicy.BLOCK
    )
    try:
        yield journal, cursor, calls, compiled
    finally:
        journal.close()


def measure_commit_latencies(folder: Path, *, together: int, seconds: float) -> CommitTimes:
    """Measure commit latencies, alternating between the variants because other disk activity varies by the
    second.
    """
    times = CommitTimes(together, [], [], [], [], [])
    with open_journal(folder, commit_interval_ms=0) as (store, cursor, calls, compiled):
        stream = cursor.name
        ready = list(generate_batches(compiled.layouts, store.epoch, together))
        bodies = [codec.encode_batch(batch, b"abcd") for batch in ready]
        data = os.urandom(sum(len(body) + 36 for body in bodies))
        descriptor = os.open(folder / "bare", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        database = sqlite3.connect(folder / "rows.db", isolation_level=None)
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        database.execute("CREATE TABLE log (seq INTEGER PRIMARY KEY, time INTEGER, body BLOB)")
        seq, end = 0, time.perf_counter() + seconds
        while time.perf_counter() < end:
            start = time.perf_counter()
            os.write(descriptor, data)
            os.fdatasync(descriptor)
            times.bare.append((time.perf_counter() - start) * 1e6)
            start = time.perf_counter()
            for batch in ready:
                seq += 1
                batch.seq = seq
                receipt = store.append(batch, lane=N, stream=stream)
            while not receipt.is_committed():
                calls.get()()
            times.ours.append((time.perf_counter() - start) * 1e6)
            start = time.perf_counter()
            database.execute("BEGIN")
            database.executemany(
                "INSERT INTO log (time, body) VALUES (?, ?)",
                [(batch.received_ns, codec.encode_batch(batch, b"abcd")) for batch in ready],
            )
            database.execute("COMMIT")
            times.sqlite.append((time.perf_counter() - start) * 1e6)
            start = time.perf_counter()
            for _ in range(SLICE):
                os.write(descriptor, data)
                os.fdatasync(descriptor)
            times.stream_bare.append((time.perf_counter() - start) * 1e6 / SLICE)
            start, before = time.perf_counter(), receipt
            for _ in range(SLICE):
                for batch in ready:
                    seq += 1
                    batch.seq = seq
                    receipt = store.append(batch, lane=N, stream=stream)
                while not before.is_committed():
                    calls.get()()
                before = receipt
            while not receipt.is_committed():
                calls.get()()
            times.stream_ours.append((time.perf_counter() - start) * 1e6 / SLICE)
        database.close()
        os.close(descriptor)
    return times


def measure_batch_cpu(folder: Path, *, count: int = 20_000) -> BatchCpuTimes:
    """Measure the CPU time to append, encode, write, sync, acknowledge and read back a batch."""
    with open_journal(folder, buffer_bytes_max=1 << 30) as (store, cursor, calls, compiled):
        batches = list(generate_batches(compiled.layouts, store.epoch, count))
        owner, process_start = time.thread_time(), time.process_time()
        for batch in batches:
            receipt = store.append(batch, lane=N, stream=cursor.name)
        append_s = time.thread_time() - owner
        while not receipt.is_committed():
            calls.get()()
        whole_s = time.process_time() - process_start
        start = time.process_time()
        bodies = [codec.encode_batch(batch, b"abcd") for batch in batches]
        encode_s = time.process_time() - start
        start = time.process_time()
        reader, read = store.reader(N, (0, 0)), []
        while not reader.is_at_end:
            read += reader.read()
        read_s = time.process_time() - start
        reader.close()
        assert [record.batch.values for record in read] == [batch.values for batch in batches]
        entries = [
            (SegmentRecord(5, (1, 1), 1, 0, body, 0), batch.layout)
            for body, batch in zip(bodies, batches, strict=True)
        ]
        start = time.process_time()
        for entry, layout in entries:
            codec.decode_batch(entry, layout)
        decode_s = time.process_time() - start
    a_batch = [seconds / count * 1e6 for seconds in (append_s, whole_s, encode_s, decode_s, read_s)]
    return BatchCpuTimes(len(bodies[0]), *a_batch)


class _InlineWorker:
    """A worker that runs each job synchronously, so that everything uses one core."""

    def submit(
        self, work: Callable[[], Any], *, done: Callable[[Any], None], failed: Callable[[BaseException], None]
    ) -> None:
        try:
            result = work()
        except Exception as error:  # noqa: BLE001 - passed to `failed`, as a worker thread does
            failed(error)
        else:
            done(result)


def measure_backlog_replay(folder: Path, *, count: int = 20_000) -> ReplayResult:
    """Replay a backlog through the real journal, outbox, translation and cursor, acknowledging every entry
    without an uplink.
    """
    with open_journal(folder, buffer_bytes_max=1 << 30) as (store, cursor, calls, compiled):
        for batch in generate_batches(compiled.layouts, store.epoch, count):
            receipt = store.append(batch, lane=N, stream=cursor.name)
        while not receipt.is_committed():
            calls.get()()
        end = store.end(N)
        outbox = Outbox(
            cursor=cursor, open_reader=lambda after: store.reader(cursor, after),
            committed=lambda: store.committed(N), on_commit=lambda _callback: None,
            background=_InlineWorker(),
            holes=unacknowledged_ranges(cursor, end), end=end, replay=Replay(), wake=lambda: None,
            fail=_raise_error,
        )  # fmt: skip
        outbox.online()
        routes = RuleCompiler(compiled.site).routes
        payloads: list[bytes] = []
        start = time.process_time()
        while outbox.has_backlog:
            entry = outbox.take()
            if entry is None:
                continue
            for route in routes(entry.stream, entry.batch.layout):
                payloads += [payload for _topic, payload in route.messages(entry.batch, historical=True)]
            entry.delivered()
        cpu_s = time.process_time() - start
        assert cursor.low >= end, "some records were not replayed"
    mismatches = sum(
        not is_valid_read(list(msgspec.json.decode(payload)["v"].values())) for payload in payloads
    )
    return ReplayResult(POINTS * len(payloads), cpu_s, mismatches + abs(count - len(payloads)))


def _raise_error(error: BaseException) -> None:
    raise error


def write_backlog(config: Path, state: Path, *, size_bytes: int) -> tuple[int, int]:
    """Write a backlog of `size_bytes` for the site in `config`, as after a broker outage.

    Return the number of records and their epoch.
    """
    calls: Calls = queue.SimpleQueue()
    compiled = compile_site(load(config, kinds()))
    store = Store(
        compiled.site,
        state=state,
        clock=SystemClock(),
        notify=calls.put,
        fail=_raise_error,
        live_only=lambda: None,
    )
    store.open(compiled.layouts)
    (rule,) = compiled.site.publish
    name = stream_name(rule)
    for lane in LANES:
        store.journal.cursor(
            name, lane=lane, streams=frozenset({name}), keep_ns=1 << 62,
            max_bytes=buffer_bytes(compiled.site, rule.model.buffer, lane), full=OverflowPolicy.DROP_OLDEST,
        )  # fmt: skip
    count = 0
    for batch in generate_batches(compiled.layouts, store.epoch, 1 << 40):
        receipt = store.append([(batch, name)], lane=N)
        count += 1
        if count % 1000 == 0:
            while store.is_blocked():
                calls.get()()
            if _get_journal_bytes(store) >= size_bytes:
                break
    while not receipt.is_committed():
        calls.get()()
    store.close()
    return count, store.epoch


def _get_journal_bytes(store: Store) -> int:
    return sum(lane.size_bytes for lane in store.journal.stats().lanes)


def format_commit_times(times: CommitTimes) -> list[str]:
    """Format commit latencies as report lines."""
    report = []
    for name, share in (("p50", 0.5), ("p99", 0.99)):
        bare, journal_us, sqlite = (
            compute_percentile(samples, share) for samples in (times.bare, times.ours, times.sqlite)
        )
        report.append(
            f"{times.together:2} per commit, one at a time, {name} of {len(times.bare)}: bare {bare:,.0f} "
            f"us, journal {journal_us:,.0f} us ({journal_us / bare:.2f} x), SQLite {sqlite:,.0f} us "
            f"({sqlite / bare:.2f} x)"
        )
    stream = compute_percentile(times.stream_ours, 0.5)
    report.append(
        f"{times.together:2} per commit, pipelined: "
        f"bare {compute_percentile(times.stream_bare, 0.5):,.0f} us, "
        f"journal {stream:,.0f} us ({times.ratio:.2f} x), {stream / times.together:.1f} us per "
        f"batch, {times.together / stream * 1e6:,.0f} batches/s"
    )
    return report


def main() -> None:
    """Run all journal benchmarks on one disk and print the results."""
    parser = argparse.ArgumentParser(prog="python -m bench.pipeline.journal", description=__doc__)
    parser.add_argument("--directory", type=Path, default=None, help="a directory on the disk to measure")
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of each measurement")
    options = parser.parse_args()
    folder = Path(tempfile.mkdtemp(prefix="gateway-bench-journal-", dir=options.directory))
    try:
        for together in (1, 20):
            print(
                *format_commit_times(
                    measure_commit_latencies(
                        folder / f"commits{together}", together=together, seconds=options.seconds
                    )
                ),
                sep="\n",
            )
        used = measure_batch_cpu(folder / "cpu")
        print(
            f"CPU for a batch of {POINTS} points, {used.size} bytes: append {used.append:.2f} us, including "
            f"the writer thread {used.whole:.2f} us (encode {used.encode:.2f}), read {used.read:.2f} us "
            f"(decode {used.decode:.2f})"
        )
        done = measure_backlog_replay(folder / "replay")
        print(f"replay to ready messages: {done.points_per_s:,.0f} points/s on one core, {done.wrong} wrong")
    finally:
        shutil.rmtree(folder)


if __name__ == "__main__":
    main()
