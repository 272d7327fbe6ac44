"""Columnar samples that have been sorted back into recording order."""

from __future__ import annotations

import msgspec

from gateway.core.samples import Sample
from gateway.disk.record import Position
from gateway.pipeline.journal.boots import Boot
from gateway.pipeline.journal.columnar.file_format import StoredGap


class Window(msgspec.Struct, frozen=True):
    """The requested samples of some chunks. It is cached for the next chunk or page."""

    segment: str
    chunks: range
    without: frozenset[str]  # points that were left out
    boots: tuple[Boot, ...]
    positions: list[Position]
    records: list[list[Sample]]  # the samples at each of the positions
    gaps: list[StoredGap]
