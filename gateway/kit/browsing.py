"""Parts for drivers that implement `gateway.core.contracts.browse`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeVar

from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.contracts.browse import BrowsePage, BrowseQuery, Candidate, Node
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Value
from gateway.core.quality import Quality

T = TypeVar("T")

# Limit (Console): Points that "Find tags" lists for a station that reports its points.
# Beyond: The page says that the list is incomplete.
POINTS_MAX: Final = 200_000
_ITEMS_PER_ITERATION: Final = 2_000  # items that are filtered between two iterations of the event loop


async def select_page(
    items: Sequence[T], query: BrowseQuery, text_of: Callable[[T], str]
) -> tuple[list[T], int]:
    """Return the items on the query's page, and the number of items that contain all words of its text."""
    if words := query.text.casefold().split():
        matching: list[T] = []
        for start in range(0, len(items), _ITEMS_PER_ITERATION):
            for item in items[start : start + _ITEMS_PER_ITERATION]:
                text = text_of(item).casefold()
                if all(word in text for word in words):
                    matching.append(item)
            await asyncio.sleep(0)
        items = matching
    return list(items[query.offset : query.offset + query.limit]), len(items)


def raise_first(problems: Iterable[Problem]) -> None:
    """Raise `ConfigError` for the first of a link's problems, such as an unreadable certificate."""
    for problem in problems:
        raise ConfigError(
            f"{'.'.join(map(str, problem.path))}: found {problem.found}, expected {problem.expected}"
        )


class PointDescription(NamedTuple):
    """How a reported point is shown, and the tag that reads it."""

    label: str
    detail: str
    name: str
    keys: Mapping[str, Any]
    configured: str


PointKey = tuple[int, str]
"""A point's number and kind."""


class ReportedPoints:
    """The last values of the points that a station has reported, sorted by `order`."""

    def __init__(
        self,
        describe: Callable[[PointKey], PointDescription],
        clock: Clock,
        *,
        order: Callable[[PointKey], Any] | None = None,
    ) -> None:
        self._describe: Final = describe
        self._clock: Final = clock
        self._order: Final = order
        self._values: Final[dict[PointKey, tuple[Value, Quality, int]]] = {}
        self._sorted: list[PointKey] = []
        self._outdated_ns = -1  # values that were received up to this time may have changed unnoticed

    def __len__(self) -> int:
        """Return the number of points."""
        return len(self._values)

    def record(
        self, kind: str, numbers: Iterable[int], values: Sequence[Value], quality: Quality | Sequence[Quality]
    ) -> None:
        """Store values that have just been received."""
        now_ns, stored = self._clock.monotonic_ns(), self._values
        qualities = [quality] * len(values) if isinstance(quality, int) else quality
        for number, value, value_quality in zip(numbers, values, qualities, strict=True):
            if len(stored) < POINTS_MAX or (number, kind) in stored:
                stored[number, kind] = value, value_quality, now_ns

    def outdate(self) -> None:
        """Mark all values as stale until they are reported again, because reports may have been missed."""
        self._outdated_ns = self._clock.monotonic_ns()

    async def page(self, query: BrowseQuery, *, is_loading: bool, notice: str = "") -> BrowsePage:
        """Return the points that the query selects."""
        if len(self._sorted) != len(self._values):
            self._sorted = sorted(self._values, key=self._order)
        keys, total = await select_page(self._sorted, query, self._text)
        if len(self._values) >= POINTS_MAX:
            notice = f"only the first {POINTS_MAX:,} points are listed"
        nodes = [self._node(key) for key in keys]
        return BrowsePage(nodes=nodes, total=total, is_loading=is_loading, notice=notice)

    def _text(self, key: PointKey) -> str:
        point = self._describe(key)
        return f"{point.label} {point.detail} {point.configured}"

    def _node(self, key: PointKey) -> Node:
        point, (value, quality, received_ns) = self._describe(key), self._values[key]
        if received_ns <= self._outdated_ns:
            quality = q.worst(quality, q.UNCERTAIN | q.STALE)
        candidate = Candidate(
            name=point.name,
            keys=point.keys,
            value=value,
            quality=quality,
            reason="the station has no value yet" if quality == q.BAD | q.NOT_YET_READ else "",
            age_ns=self._clock.monotonic_ns() - received_ns,
            configured=point.configured,
        )
        return Node(id=f"{key[1]}:{key[0]}", label=point.label, detail=point.detail, candidates=(candidate,))
