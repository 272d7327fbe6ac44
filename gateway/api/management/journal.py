"""What stands in the journal: files, what each uplink still has to get, and since when values are kept."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Request, answer
from gateway.api.route import Route
from gateway.core.figures import rfc3339
from gateway.core.metrics import Family, Sample
from gateway.core.role import Role
from gateway.disk.record import Position
from gateway.disk.segment import Segment
from gateway.pipeline.journal.journal import Journal
from gateway.pipeline.journal.stats import CursorStats, LaneStats
from gateway.pipeline.plan.subscriptions import LANES
from gateway.pipeline.views.source import HistoryStatus, Status, StatusSource

_LANES: Final = {lane.name.lower(): lane for lane in LANES}


class SegmentView(msgspec.Struct, frozen=True, kw_only=True):
    """One file."""

    name: str
    size_bytes: int
    records: int
    oldest: str | None  # of its records; null while it has none
    newest: str | None
    is_complete: bool  # nothing more is written to it


class CursorView(msgspec.Struct, frozen=True, kw_only=True):
    """How far one publish rule or server is. `after` is the last record that it has, with all before."""

    name: str
    is_configured: bool  # false: what waits for it stays until somebody removes it
    after: str  # epoch/number
    waiting_bytes: int  # about
    oldest_s: float | None  # how long the oldest one waits; null: nothing does
    dropped_records_total: int  # given up, because there was no room for them


class LaneView(msgspec.Struct, frozen=True, kw_only=True):
    """Urgent values have a lane of their own."""

    name: str
    state: str
    last: str  # epoch/number of the newest record
    size_bytes: int
    segments: tuple[SegmentView, ...]  # oldest first
    cursors: tuple[CursorView, ...]


class UplinkBacklog(msgspec.Struct, frozen=True, kw_only=True):
    """What an uplink has not delivered yet."""

    name: str
    state: str
    batches: int
    bytes: int
    oldest_s: float | None


class JournalView(msgspec.Struct, frozen=True, kw_only=True):
    """All of it."""

    state: str  # ok, full, live_only, failed, off
    reason: str
    size_bytes: int
    limit_bytes: int | None
    free_bytes: int | None
    oldest: str | None  # the oldest value that is still there
    history: HistoryStatus | None  # null: nothing is kept once it is delivered
    uplinks: tuple[UplinkBacklog, ...]
    lanes: tuple[LaneView, ...]


class MetricView(msgspec.Struct, frozen=True, kw_only=True):
    """One metric, as Prometheus knows it."""

    name: str
    help: str
    kind: str  # counter, gauge
    samples: tuple[SampleView, ...]


class SampleView(msgspec.Struct, frozen=True, kw_only=True):
    """One number."""

    labels: dict[str, str]
    value: float | None  # null: not a number


class JournalResource:
    """`/journal` and `/metrics.json`."""

    def __init__(self, journal: Journal, source: StatusSource, *, worker: Worker) -> None:
        """`worker`: loads what metrics need, which takes a while."""
        self._worker: Final = worker
        self._journal: Final = journal
        self._source: Final = source

    def routes(self) -> tuple[Route, ...]:
        """Of both."""
        return (
            Route(
                method="GET",
                path="/journal",
                role=Role.VIEWER,
                handle=self._show,
                summary="What the journal keeps, since when, and what each uplink still has to get.",
                gives=JournalView,
            ),
            Route(
                method="GET",
                path="/metrics.json",
                role=Role.VIEWER,
                handle=self._metrics,
                summary="The same as JSON.",
                gives=tuple[MetricView, ...],
            ),
        )

    async def _show(self, _request: Request) -> Answer:
        status, stats = self._source.status(), self._journal.stats()
        lanes = tuple(_lane(one, self._journal.segments(_LANES[one.name])) for one in stats.lanes)
        journal = status.journal
        times = [one.oldest for lane in lanes for one in lane.segments if one.oldest]
        return answer(
            JournalView(
                state=journal.state,
                reason=journal.reason,
                size_bytes=journal.size_bytes,
                limit_bytes=journal.limit_bytes,
                free_bytes=journal.free_bytes,
                oldest=min(times, default=None),
                history=journal.history,
                uplinks=tuple(
                    UplinkBacklog(
                        name=one.name,
                        state=one.state,
                        batches=one.backlog,
                        bytes=one.backlog_bytes,
                        oldest_s=one.backlog_age_s,
                    )
                    for one in status.uplinks
                ),
                lanes=lanes,
            )
        )

    async def _metrics(self, _request: Request) -> Answer:
        def load() -> Callable[[Status], Iterator[Family]]:
            from gateway.api.metrics import families_of

            return families_of

        families_of = await self._worker.run(load)
        return answer(
            [
                MetricView(
                    name=one.name, help=one.help, kind=one.kind, samples=tuple(map(_sample, one.samples))
                )
                for one in (*families_of(self._source.status()), *self._source.families())
            ]
        )


def _sample(one: Sample) -> SampleView:
    value = float(one.value)
    return SampleView(labels=dict(one.labels), value=value if value == value else None)


def _lane(stats: LaneStats, segments: tuple[Segment, ...]) -> LaneView:
    return LaneView(
        name=stats.name,
        state=stats.state.value,
        last=_place(stats.end),
        size_bytes=stats.size_bytes,
        segments=tuple(map(_segment, segments)),
        cursors=tuple(map(_cursor, stats.cursors)),
    )


def _segment(one: Segment) -> SegmentView:
    return SegmentView(
        name=one.name,
        size_bytes=one.size,
        records=one.records,
        oldest=rfc3339(one.first_time_ns) if one.first_time_ns else None,
        newest=rfc3339(one.last_time_ns) if one.last_time_ns else None,
        is_complete=one.sealed,
    )


def _cursor(one: CursorStats) -> CursorView:
    return CursorView(
        name=one.name,
        is_configured=one.is_configured,
        after=_place(one.low),
        waiting_bytes=one.lag_bytes,
        oldest_s=one.oldest_age_ns / 1e9 if one.lag_bytes else None,
        dropped_records_total=one.dropped_records,
    )


def _place(position: Position) -> str:
    return f"{position[0]}/{position[1]}"
