"""Streams, their subscribers, and the state of a stream for one layout."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from gateway.core.batch import Batch
from gateway.core.point import Layout, Priority, Value
from gateway.pipeline.flow.reporting.report import (
    Reporter,
    ReportPolicy,
)
from gateway.pipeline.flow.scans.scan_throttle import Window

if TYPE_CHECKING:
    from gateway.pipeline.flow.reporting.bends import BendReporter

NEVER_NS: Final = 1 << 63


class Subscriber(Window, Protocol):
    """A receiver of reported batches: an outbox or a bridge."""

    def offer(self, batch: Batch, stream: str) -> None:
        """Receive a reported batch."""
        ...


class Stream(msgspec.Struct, frozen=True):
    """Points reported under one policy into one lane; a publish rule has one stream in each lane."""

    name: str
    policy: ReportPolicy
    lane: Priority | None  # None: delivered without a sequence number and not journaled
    columns: Mapping[Layout, tuple[int, ...]]  # the stream's columns in each layout
    is_held: bool = False  # recorded only for a possible rollback; the history ignores it


class ReportStream:
    """The reporter and subscribers for one layout of one stream."""

    __slots__ = (
        "deadlines",
        "is_held",
        "lane",
        "last_values",
        "name",
        "outboxes",
        "reporter",
        "scheduled_ns",
    )

    def __init__(
        self, stream: Stream, reporter: Reporter | BendReporter, outboxes: Sequence[Subscriber]
    ) -> None:
        self.name = stream.name
        self.lane = stream.lane
        self.is_held = stream.is_held
        self.reporter = reporter
        # for the stream of a server: returns `Batch.last_values` for a report
        self.last_values: Callable[[Batch], Mapping[int, Value] | None] | None = None
        self.outboxes = tuple(outboxes)
        self.deadlines: list[int] = []  # this stream's deadlines in the heap, in descending order
        self.scheduled_ns = NEVER_NS  # the earliest of those deadlines
