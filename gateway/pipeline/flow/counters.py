"""What calculated tags remember over restarts: so counters go on, and detectors know what they learned."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.point import Value
from gateway.disk.filesystem import FileSystem
from gateway.disk.whole import WholeFile
from gateway.pipeline.flow.virtual_plan import VirtualPoint

FILE: Final = "counters"
SPANS: Final = "spans"  # the same for tags over time, which are many


class Count(msgspec.Struct, frozen=True):
    """The last value of one tag that was not bad."""

    tag: str  # device/tag
    of: str  # what it was calculated by: another expression begins anew
    value: bool | int | float | str


class CounterFile:
    """Every method blocks."""

    def __init__(self, filesystem: FileSystem, directory: Path, name: str = FILE) -> None:
        self._file = WholeFile(filesystem, directory / name)

    def read(self) -> tuple[Count, ...]:
        """Raises `StorageError` where it is damaged."""
        return self._file.read_json(tuple[Count, ...], default=())

    def write(self, counts: Iterable[Count]) -> None:
        """Durable once it returns. Raises `StorageError`."""
        self._file.write(msgspec.json.encode(tuple(counts)))


def start_of(point: VirtualPoint, counts: Mapping[str, Count]) -> Value:
    """What `prev` is at first: as it was before the restart, else as configured."""
    found = counts.get(point.shown.point.name)
    if found is None or found.of != what(point):
        return point.start
    return float(found.value) if isinstance(point.start, float) else found.value  # JSON may have 5 for 5.0


def what(point: VirtualPoint) -> str:
    """By which a tag is the same as before, whatever else changed around it."""
    said = f"{point.shown.expression.source}, from {point.start!r}"
    if point.detector is None:
        return said
    return f"{said}, learned in {point.detector.learn_s:g} s of {' '.join([one.tag for one in point.inputs])}"
