"""Queries of the storage platform among 100,000 entries with labels, as a vision station leaves them."""

from __future__ import annotations

import random
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

import msgspec

from bench.rows import Figures
from gateway.cluster.storage.entries import DETAILS, Details, Manifest
from gateway.cluster.storage.generated import storage_service_pb2 as schema
from gateway.cluster.storage.index import EntryIndex
from gateway.cluster.storage.queries import Query
from gateway.cluster.wire.changes import Item

COUNT: Final = 100_000  # pictures, one a second
ROUNDS: Final = 5  # of which the quickest counts
NOW_S: Final = 1_800_000_000


def queries(folder: Path) -> Figures:
    """CPU for "failed, line 3, the last 10,000 s, newest first", and for the comparison at a start."""
    shutil.rmtree(folder, ignore_errors=True)
    items, index = _pictures(), EntryIndex(folder / "labels.sqlite")
    index.begin(COUNT, items)
    again_s = _spent_s(lambda: index.begin(COUNT, items))
    reader, query = index.reader(), Query(_wanted())
    found = len(query.run(reader, may_read=lambda _: True).entries)
    ms = 1000 * min(_spent_s(lambda: query.run(reader, may_read=lambda _: True)) for _ in range(ROUNDS))
    reader.close()
    index.close()
    return Figures(
        row="queries",
        wrong=int(not found),
        extra={"query ms": ms},
        lines=[f"{found} of {COUNT:,} entries in {ms:.0f} ms; comparing all at a start: {again_s:.1f} s"],
    )


def _pictures() -> dict[bytes, Item]:
    chance, items = random.Random(1), dict[bytes, Item]()
    for number in range(COUNT):
        labels = {"result": "failed" if chance.random() < 0.02 else "passed", "line": chance.randrange(10)}
        manifest = Manifest(2 << 20, bytes(32), chance.randbytes(64))
        written_ms = (NOW_S - COUNT + number) * 1000
        details = Details("image/png", labels, written_ms, "camera", manifest)
        key = b"pictures/%08d" % number
        items[key] = Item(b"object", number + 1, number + 1)
        items[DETAILS + key] = Item(msgspec.msgpack.encode(details), number + 1, number + 1)
    return items


def _wanted() -> schema.QueryRequest:
    request = schema.QueryRequest()
    for label, comparison in (
        ("result", schema.COMPARISON_EQUAL),
        ("line", schema.COMPARISON_EQUAL),
        ("@written_at", schema.COMPARISON_GREATER),
    ):
        request.filter.all.filters.add().label.MergeFrom(
            schema.LabelCondition(label=label, comparison=comparison)
        )
    result, line, since = (one.label.value for one in request.filter.all.filters)
    result.text, line.integer, since.time.seconds = "failed", 3, NOW_S - 10_000
    request.sort.add(label="@written_at", descending=True)
    return request


def _spent_s(work: Callable[[], object]) -> float:
    began_s = time.thread_time()
    work()
    return time.thread_time() - began_s
