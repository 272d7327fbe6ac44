"""Persists the state of calculated tags, so that counters and detectors resume after a restart."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import Path
from typing import Final

import msgspec

from gateway.disk.atomic_file import AtomicFile
from gateway.disk.failed_disk import disk_errno
from gateway.disk.filesystem import FileSystem
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPoint
from gateway.pipeline.translate.stored_units import convert_stored, corrected_unit, is_any_unit_changed

FILE: Final = "counters"
SPANS: Final = "spans"  # separate file for time-window tags, which can be numerous


class Count(msgspec.Struct, frozen=True, omit_defaults=True):
    """The last value of a tag whose quality was not bad."""

    tag: str  # the identity of the tag
    of: str  # signature of the calculation; the tag restarts if it changes
    value: bool | int | float | str
    basis: str = ""  # as in `StateKey`
    units: tuple[str, ...] = ()  # that of a total, or those of a detector's inputs
    follows: tuple[str, ...] = ()  # totals of the same basis that had no owner when this one began
    merged: Count | None = None  # this total at the time when it was added to one of `follows`
    span_ns: int | None = None  # the start of the last span that it includes, or the time of the last value
    before: bool | int | float | str | None = None  # the value before that span, in case it is corrected
    # each `prev(tag)`, by `VirtualPoint.input_keys`, so that the step across a restart counts
    readings: tuple[tuple[tuple[str, str, str], bool | int | float | str], ...] = ()
    is_partial: bool = False  # it may lack edges, or have too many


RESTORED: Final = Count("run", "restored", value=True)  # a restore adds it; no tag has this identity


def with_gap_of_restore(counts: Collection[Count]) -> tuple[Count, ...]:
    """Mark the totals if the records come from a backup, because they lack what was counted since."""
    if RESTORED not in counts:
        return tuple(counts)
    return tuple(
        [
            msgspec.structs.replace(count, is_partial=True)
            if "/" in count.tag and type(count.value) in {int, float}
            else count
            for count in counts
            if count != RESTORED
        ]
    )


class CounterFile:
    """The file that stores the state of calculated tags. All methods block."""

    def __init__(self, filesystem: FileSystem, directory: Path, name: str = FILE) -> None:
        self._filesystem = filesystem
        self._file = AtomicFile(filesystem, directory / name)
        self.damaged_path: Final = directory / f"{name}.damaged"
        self.behind_path: Final = directory / f"{name}.behind"

    def is_disk_failed(self) -> bool:
        """Return whether the disk is known to reject writes, without writing to it."""
        try:
            self._filesystem.open(self._file.path).close()
        except OSError as error:
            return disk_errno(error) is not None
        return False

    def read(self) -> tuple[Count, ...]:
        """Return the stored values. Raises `StorageError` if the file is corrupt."""
        return self._file.read_json(tuple[Count, ...], default=())

    def set_aside(self) -> None:
        """Rename a damaged file, so that later runs know of the loss. Raises `OSError`."""
        self._filesystem.rename(self._file.path, self.damaged_path)
        self._filesystem.sync_directory(self.damaged_path.parent)

    def was_set_aside(self) -> bool:
        """Return whether the operator has yet to delete a damaged file. Raises `OSError`."""
        return self._exists(self.damaged_path)

    def mark_behind(self) -> None:
        """Record for later runs that the values may be older than published ones. Raises `OSError`."""
        if not self.is_marked_behind():
            self._filesystem.create(self.behind_path).close()
        self._filesystem.sync_directory(self.behind_path.parent)

    def unmark_behind(self) -> None:
        """Undo `mark_behind`. Raises `OSError`."""
        if self.is_marked_behind():
            self._filesystem.unlink(self.behind_path)

    def is_marked_behind(self) -> bool:
        """Return whether the operator has yet to delete the file of `mark_behind`. Raises `OSError`."""
        return self._exists(self.behind_path)

    def _exists(self, path: Path) -> bool:
        try:
            self._filesystem.open_read(path).close()
        except FileNotFoundError:
            return False
        return True

    def write(self, counts: Iterable[Count]) -> None:
        """Write the values durably. Raises `StorageError` on failure."""
        self._file.write(msgspec.json.encode(tuple(counts)))


def count_of(point: VirtualPoint, value: float | str) -> Count:
    """Return the record of a total's value, or of what a detector has learned."""
    key = point.key
    assert key is not None
    units = key.units if point.detector is not None else (point.shown.point.unit,)
    return Count(key.identity, key.signature, value, key.basis, units if any(units) else ())


def saved_value(point: VirtualPoint, saved: Count | None) -> bool | int | float | str | None:
    """Return saved state in the tag's current unit, or None if it does not fit the tag's calculation."""
    key, unit = point.key, point.shown.point.unit
    if saved is None or key is None or not key.is_same_calculation(saved.of, saved.basis):
        return None
    if point.detector is not None:
        return None if is_any_unit_changed(saved.units, key.units) else saved.value
    if not isinstance(point.start, float):
        return saved.value
    value = float(saved.value)  # JSON may have 5 for 5.0
    if saved.units in {(), (unit,)}:
        return value
    converted = convert_stored(value, corrected_unit(saved.units[0], point.unit_correction), unit)
    return value if converted is None else converted
