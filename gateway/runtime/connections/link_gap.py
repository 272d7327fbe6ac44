"""Marks the tags of a link that has no running driver."""

from __future__ import annotations

from collections.abc import Callable

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.driver import CompiledLink
from gateway.core.point import Layout
from gateway.core.ports import Sink
from gateway.core.quality import BAD, COMM_LOST, NOT_YET_READ
from gateway.pipeline.flow.reporting.batch_rows import item_at
from gateway.pipeline.flow.values.image import Image


def put_gap(
    parts: CompiledLink, sink: Sink, image: Image, clock: Clock, has_scan: Callable[[Layout], bool]
) -> None:
    """Submit a bad quality for each tag, so that receivers do not take its last value as current."""
    for layout in filter(image.has, parts.layouts):
        before, is_scanned = image.snapshot(layout).quality, has_scan(layout)
        reasons = [item_at(before, column) & NOT_YET_READ or COMM_LOST for column in range(len(layout))]
        if reasons:
            sink.put(
                Batch(
                    layout=layout,
                    values=(None,) * len(layout),
                    quality=tuple([BAD | reason for reason in reasons]),
                    kind=BatchKind.SCAN if is_scanned else BatchKind.EVENT,
                    cause=BatchCause.CYCLIC if is_scanned else BatchCause.EVENT,
                    received_ns=clock.wall_ns(),
                    monotonic_ns=clock.monotonic_ns(),
                )
            )
