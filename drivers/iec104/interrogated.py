"""Track which points a station's interrogations contain.

A point that appeared in one before and no longer does is missing.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from typing import Final


class InterrogatedPoints:
    """The points seen in interrogations, by layout column.

    A station may omit points that it reports in other ways.
    """

    def __init__(self) -> None:
        # by request: the columns that its responses have contained
        self._in: Final[dict[Hashable, set[int]]] = {}
        self._heard: set[int] | None = None  # columns received since the request was sent, with any cause
        self._answered: set[int] = set()
        self.missing: set[int] = set()

    def begin(self) -> None:
        """Start tracking a new interrogation."""
        self._heard, self._answered = set(), set()

    def take(self, columns: Iterable[int | None], *, is_answer: bool) -> None:
        """Record that values arrived for these columns."""
        if self._heard is None and not self.missing:
            return
        columns_seen = {column for column in columns if column is not None}
        if self.missing & columns_seen:
            self.missing -= columns_seen
            if not is_answer:  # the point exists but is no longer part of any interrogation
                for expected in self._in.values():
                    expected -= columns_seen
        if self._heard is not None:
            self._heard |= columns_seen
            if is_answer:
                self._answered |= columns_seen

    def end(self, request: Hashable, *, is_whole: bool) -> set[int]:
        """End an interrogation and return the columns that are newly missing.

        `is_whole` means that it completed and was fully decoded.
        """
        received, self._heard = self._heard, None
        if received is None or not is_whole:
            return set()
        expected = self._in.setdefault(request, set())
        missing = expected - received - self.missing
        expected |= self._answered
        self.missing |= missing
        return missing
