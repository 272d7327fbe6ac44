"""Turns new, changed and moved points of servers into operations on `expose`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

import msgspec

from gateway.config.editing.document import EditError, Path
from gateway.config.editing.operations import Operation
from gateway.config.editing.pinning import pinned_keys, write_pins
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.tree import Mapping, to_python, without
from gateway.config.resolve.served_tables import source_tag
from gateway.config.site import ExposedPoint, ExposeRule, Site

Keys = dict[str, Any]
_POINTS: Final = "points"


class PointEdit(msgspec.Struct, frozen=True, kw_only=True):
    """The wanted state of one point."""

    tag: str
    station: Keys  # the keys of an entry that select its link and station
    keys: Keys
    old: tuple[ExposeRule, ExposedPoint] | None = None


def written_keys(workspace: Workspace, exposed: ExposedPoint) -> Keys:
    """Return the keys of a point in `expose`. For a pattern, they have the point's own addresses."""
    return pinned_keys(workspace, exposed.path, (exposed.step or 0) * exposed.model.stride)


def is_at(rule: ExposeRule, station: Keys) -> bool:
    """Return whether an entry belongs to a station. A key that `station` lacks must be empty."""
    return all(
        value == station.get(key, "")
        for key, value in rule.model
        if key in station or (isinstance(value, str) and not type(rule.model).model_fields[key].default)
    )


def expose_operations(workspace: Workspace, site: Site, edits: Sequence[PointEdit]) -> list[Operation]:
    """Return the operations for the edits. Raises `EditError`.

    If a point of a pattern changes, this first replaces the pattern in `workspace` by its tags.
    """
    return list(_Edits(workspace, site, edits).operations())


class _Edits:
    def __init__(self, workspace: Workspace, site: Site, edits: Sequence[PointEdit]) -> None:
        self._workspace: Final = workspace
        self._site: Final = site
        self._edits: Final = edits
        self._rules: Final = {rule.path: rule for rule in site.expose if rule.path[0] == "expose"}
        self._names: Final = {path: set(self._entry(path).items[_POINTS].items) for path in self._rules}  # type: ignore[union-attr]  # it is valid
        self._renumbered: Final[dict[Path, Keys]] = {}  # entries whose points all move to one station
        self._new: Final[list[tuple[Keys, Keys]]] = []  # the station and the content of each new entry

    def operations(self) -> Iterator[Operation]:
        self._replace_patterns()
        yield from self._renumber()
        arriving = []
        for edit in self._edits:
            if edit.old is None:
                arriving.append(edit)
                continue
            rule = edit.old[0]
            path = (*rule.path, _POINTS, edit.tag)
            if rule.path in self._renumbered or is_at(rule, edit.station):
                yield Operation("set", path, edit.keys)
            else:
                yield Operation("remove", path)
                self._names[rule.path].remove(edit.tag)
                arriving.append(edit)
        for edit in arriving:
            yield from self._add(edit)
        yield from self._remove_empty_entries()
        yield from (Operation("add", ("expose",), entry) for _, entry in self._new)

    def _entry(self, path: Path) -> Mapping:
        node = self._workspace.node_at(path)
        assert isinstance(node, Mapping)
        return node

    def _settings(self, path: Path) -> Keys:
        settings: Keys = to_python(without(self._entry(path), _POINTS))
        return settings

    def _replace_patterns(self) -> None:
        patterns = {
            edit.old[1].path: edit.old[0]
            for edit in self._edits
            if edit.old is not None and edit.old[1].path[-1] != edit.tag
        }
        pins = {}
        for path, rule in patterns.items():
            pins[path] = offsets = {
                source_tag(self._site, point): (point.step or 0) * point.model.stride
                for point in rule.points
                if point.path == path
            }
            names = self._names[rule.path]
            if repeated := names & offsets.keys():
                raise EditError(
                    f"{min(map(str, repeated))} is served twice by the entry with the pattern {path[-1]}: "
                    "run `gateway addresses pin` first"
                )
            names.remove(path[-1])
            names.update(offsets)
        write_pins(self._workspace, pins)

    def _renumber(self) -> Iterator[Operation]:
        """Change the station of an entry whose points all move together, which keeps its other keys."""
        targets: dict[Path, list[Keys]] = {}
        for edit in self._edits:
            if edit.old is not None and not is_at(edit.old[0], edit.station):
                targets.setdefault(edit.old[0].path, []).append(edit.station)
        for path, stations in targets.items():
            if stations.count(stations[0]) == len(self._rules[path].points):
                self._renumbered[path] = stations[0]
                yield from (Operation("set", (*path, key), value) for key, value in stations[0].items())

    def _add(self, edit: PointEdit) -> Iterator[Operation]:
        """Add a point to an entry of its station that does not have the tag yet, or else to a new entry."""
        workspace, settings = self._workspace, {}
        for path, rule in self._rules.items():
            moved_to = self._renumbered.get(path)
            if moved_to == edit.station if moved_to else is_at(rule, edit.station):
                file = workspace.name_of(self._entry(path).place.file)
                if edit.tag not in self._names[path] and not workspace.read_only(file):
                    self._names[path].add(edit.tag)
                    yield Operation("set", (*path, _POINTS, edit.tag), edit.keys)
                    return
                # the entries of a station must agree on settings such as `gaps`, but not repeat its `files`
                settings = {key: value for key, value in self._settings(path).items() if key != "files"}
        for station, entry in self._new:
            if station == edit.station and edit.tag not in entry[_POINTS]:
                entry[_POINTS][edit.tag] = edit.keys
                return
        self._new.append((edit.station, settings | edit.station | {_POINTS: {edit.tag: edit.keys}}))

    def _remove_empty_entries(self) -> Iterator[Operation]:
        stations = {edit.old[0].path: edit.station for edit in self._edits if edit.old is not None}
        for path in reversed(self._rules):  # a removal shifts the later indexes
            if not self._names[path]:
                if lost := self._settings(path).keys() - stations[path].keys():
                    raise EditError(
                        f"all points leave an entry of {self._rules[path].link} for different stations: "
                        f"move or remove its key {min(lost)} first"
                    )
                yield Operation("remove", path)
