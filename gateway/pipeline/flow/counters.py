"""Persists the state of calculated tags, so that counters and detectors resume after a restart."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from gateway.core.point import Value
from gateway.disk.atomic_file import AtomicFile
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.flow.virtual_plan import VirtualPoint

FILE: Final = "counters"
SPANS: Final = "spans"  # separate file for time-window tags, which can be numerous


class Count(msgspec.Struct, frozen=True):
    """The last value of a tag whose quality was not bad."""

    tag: str  # device/tag
    of: str  # signature of the calculation; the tag restarts if it changes
    value: bool | int | float | str


class CounterFile:
    """The file that stores the state of calculated tags. All methods block."""

    def __init__(self, filesystem: FileSystem, directory: Path, name: str = FILE) -> None:
        self._file = AtomicFile(filesystem, directory / name)

    def read(self) -> tuple[Count, ...]:
        """Return the stored values. Raises `StorageError` if the file is corrupt."""
        return self._file.read_json(tuple[Count, ...], default=())

    def write(self, counts: Iterable[Count]) -> None:
        """Write the values durably. Raises `StorageError` on failure."""
        self._file.write(msgspec.json.encode(tuple(counts)))


def initial_value(point: VirtualPoint, counts: Mapping[str, Count]) -> Value:
    """Return the initial value of `prev`: the value saved before the restart, or else the configured one."""
    saved = counts.get(point.shown.point.name)
    if saved is None or saved.of != signature_of(point):
        return point.start
    return float(saved.value) if isinstance(point.start, float) else saved.value  # JSON may have 5 for 5.0


def signature_of(point: VirtualPoint) -> str:
    """Return a signature of a tag's calculation, used to check that saved state still applies."""
    signature = f"{point.shown.expression.source}, from {point.start!r}"
    if point.detector is None:
        return signature
    return (
        f"{signature}, learned in {point.detector.learn_s:g} s "
        f"of {' '.join([source.tag for source in point.inputs])}"
    )
