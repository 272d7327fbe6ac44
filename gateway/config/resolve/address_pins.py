"""Chooses the explicit addresses with which the points of a pattern stay where clients expect them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import count
from typing import Final, TypeAlias

from gateway.config.resolve.served_tables import numbered_points
from gateway.config.site import Path_, Site
from gateway.core.changes.address_moves import Comparison, EarlierServer
from gateway.core.changes.served_table import Row

Pins: TypeAlias = dict[Path_, dict[str, int]]
"""By the path of a pattern's entry: its tags, each with its distance from `at`."""


def choose_pins(site: Site, comparison: Comparison, *, is_requested: bool) -> Pins:
    """Return the patterns to replace, and the addresses of their points. A new point gets a free one.

    If the user requests it, that is every pattern. Otherwise it is those whose points would move as a side
    effect, which excludes a pattern whose own addresses were edited.
    """
    pins: Pins = {}
    unaccepted = comparison.unaccepted()
    for server, rows in comparison.new.servers.items():
        entries: dict[Path_, list[int]] = {}
        for index, (_, exposed) in enumerate(numbered_points(site, server)):
            if exposed.step is not None:
                entries.setdefault(exposed.path, []).append(index)
        moved = {move.row for move in unaccepted.get(server, ())}
        placement = _Placement(rows, comparison.earlier[server] if moved else ())
        if not is_requested:
            entries = {
                path: indexes
                for path, indexes in entries.items()
                if not moved.isdisjoint(indexes) and _pattern(rows[indexes[0]]) in placement.patterns
            }
        shifts = placement.shifts([index for indexes in entries.values() for index in indexes])
        for path, indexes in entries.items():
            pins[path] = {rows[at].tag: _offset(rows[at]) + shifts[at] for at in indexes}
    return pins


class _Placement:
    """The rows of one server, and the addresses that their tags had."""

    def __init__(self, rows: Sequence[Row], earlier: Sequence[EarlierServer]) -> None:
        self.patterns: Final = {_pattern(row) for table in earlier for row in table.rows}
        self._rows: Final = rows
        self._earlier: Final = earlier
        self._previous: Final[dict[tuple[str, str], list[Row]]] = {}  # by current tag name and space
        for table in earlier:
            for row in table.rows:
                if (tag := table.succession.tags.get(row.tag)) is not None:
                    self._previous.setdefault((tag, row.spans[0].space), []).append(row)

    def shifts(self, indexes: Sequence[int]) -> Mapping[int, int]:
        """Return by how much each of these rows must be shifted."""
        rows, chosen = self._rows, set(indexes)
        if not self._earlier:
            return dict.fromkeys(indexes, 0)
        others = [row for index, row in enumerate(rows) if index not in chosen]
        taken, shifts = {row.spans[0] for row in others}, {}
        for is_strict in (True, False):  # a tag with several addresses prefers that of the same pattern
            for index in (index for index in indexes if index not in shifts):
                row = rows[index]
                for old in self._previous.get((row.tag, row.spans[0].space), ()):
                    if old.spans[0] not in taken and (not is_strict or _pattern(old) == _pattern(row)):
                        taken.add(old.spans[0])
                        shifts[index] = old.spans[0].start - row.spans[0].start
                        break
        return shifts | dict(self._free([index for index in indexes if index not in shifts], others))

    def _free(self, indexes: Sequence[int], others: Sequence[Row]) -> Iterator[tuple[int, int]]:
        used = {cell for table in self._earlier for cell in table.cells}
        used.update(cell for row in others for span in row.spans for cell in span.cells())
        steps: dict[object, Iterator[int]] = {}
        for index in indexes:
            row = self._rows[index]
            for step in steps.setdefault(_pattern(row), count()):
                shift = step * (row.stride or 1) - _offset(row)
                cells = [cell for span in row.spans for cell in span.cells(shift)]
                if used.isdisjoint(cells):
                    used.update(cells)
                    yield index, shift
                    break


def _offset(row: Row) -> int:
    return (row.step or 0) * row.stride


def _pattern(row: Row) -> tuple[object, ...] | None:
    """Return what the rows of one pattern have in common."""
    origins = [(span.space, span.start - _offset(row)) for span in row.spans]
    return None if row.step is None else (*origins, row.stride)
