"""Sends only a part of a backlog: evenly, with every event, and says how many values are missing."""

from __future__ import annotations

from collections import Counter
from typing import Final

from gateway.core.batch import Batch, Kind
from gateway.core.point import Layout
from gateway.core.quality import Quality


class Thinning:
    """Of one outbox. Of the scans of each layout one of `keep_one_of` goes."""

    def __init__(self, keep_one_of: int) -> None:
        self.keep_one_of: Final = keep_one_of
        self._passed: Final[Counter[Layout]] = Counter()
        self._quality: Final[dict[Layout, Quality | tuple[Quality, ...]]] = {}
        self._missing: Final[Counter[tuple[Layout, int]]] = Counter()  # by column

    def keeps(self, batch: Batch) -> bool:
        """Whether it goes; then it says how many values of each tag are missing before it."""
        layout = batch.layout
        columns = range(len(batch.values)) if batch.columns is None else batch.columns
        if batch.kind is not Kind.EVENT and self._quality.get(layout) == batch.quality:
            self._passed[layout] += 1
            if self._passed[layout] % self.keep_one_of:
                self._missing.update((layout, column) for column in columns)
                return False
        self._quality[layout] = batch.quality
        missing = [self._missing.pop((layout, column), 0) for column in columns]
        if any(missing):
            known = batch.missing if isinstance(batch.missing, tuple) else (batch.missing,) * len(missing)
            batch.missing = tuple([more + before for more, before in zip(missing, known, strict=True)])
        return True
