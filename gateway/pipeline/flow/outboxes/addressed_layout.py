"""The layout of events that were accepted under an earlier configuration of a server."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.point import Layout, Point


class AddressedLayout(Layout):
    """Has a column for each address, with the point that is served there now. A point can occur twice."""

    __slots__ = ("occurrences",)

    def __init__(self, points: Sequence[Point], occurrences: Sequence[int]) -> None:
        """`occurrences` selects one of each point's addresses: see `EventSource.occurrence`."""
        super().__init__(device="", scan="", points=())
        self.points = tuple(points)
        self.occurrences: Final = tuple(occurrences)
