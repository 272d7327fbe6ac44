"""Benchmark: label queries over 100,000 entries, like those that a vision station stores."""

from __future__ import annotations

import random
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from bench.harness.rows import Figures
from gateway.cluster.storage.entries import DETAILS, Details, Manifest
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.queries import Query
from gateway.cluster.wire.changes import Item

COUNT: Final = 100_000  # pictures, one per second
ROUNDS: Final = 5  # the fastest round is reported
NOW_S: Final = 1_800_000_000


def measure_queries(folder: Path) -> Figures:
    """Measure the CPU for the query "failed, line 3, last 10,000 s, newest first", and for the index check at
    start-up.
    """
    shutil.rmtree(folder, ignore_errors=True)
    items, index = _generate_picture_items(), EntryIndex(folder / "labels.sqlite")
    index.sync(COUNT, items)
    again_s = _measure_cpu_s(lambda: index.sync(COUNT, items))
    reader, query = index.reader(), Query(_build_query_request())
    match_count = len(query.run(reader, may_read=lambda _: True).entries)
    ms = 1000 * min(_measure_cpu_s(lambda: query.run(reader, may_read=lambda _: True)) for _ in range(ROUNDS))
    reader.close()
    index.close()
    return Figures(
        row="queries",
        wrong=int(not match_count),
        extra={"query ms": ms},
        lines=[
            (
                f"{match_count} of {COUNT:,} entries in {ms:.0f} ms; checking the index at "
                f"start-up: {again_s:.1f} s"
            )
        ],
    )


def _generate_picture_items() -> dict[bytes, Item]:
    rng, items = random.Random(1), dict[bytes, Item]()
    for number in range(COUNT):
        labels = {"result": "failed" if rng.random() < 0.02 else "passed", "line": rng.randrange(10)}
        manifest = Manifest(2 << 20, bytes(32), rng.randbytes(64))
        written_ms = (NOW_S - COUNT + number) * 1000
        details = Details("image/png", labels, written_ms, "camera", manifest)
        key = b"pictures/%08d" % number
        items[key] = Item(b"object", number + 1, number + 1)
        items[DETAILS + key] = Item(msgspec.msgpack.encode(details), number + 1, number + 1)
    return items


def _build_query_request() -> schema.QueryRequest:
    request = schema.QueryRequest()
    for label, comparison in (
        ("result", schema.COMPARISON_EQUAL),
        ("line", schema.COMPARISON_EQUAL),
        ("@written_at", schema.COMPARISON_GREATER),
    ):
        request.filter.all.filters.add().label.MergeFrom(
            schema.LabelCondition(label=label, comparison=comparison)
        )
    result, line, since = (condition.label.value for condition in request.filter.all.filters)
    result.text, line.integer, since.time.seconds = "failed", 3, NOW_S - 10_000
    request.sort.add(label="@written_at", descending=True)
    return request


def _measure_cpu_s(work: Callable[[], object]) -> float:
    began_s = time.thread_time()
    work()
    return time.thread_time() - began_s
