"""Finds the field path that an error's file position refers to."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from gateway.config.editing.document import Path
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Sequence
from gateway.config.tags.tag_tables import TagTable

_MISSING: Final = re.compile(r"no '([\w-]+)'")


class FaultPaths:
    """The field paths at some lines of a configuration."""

    def __init__(self, workspace: Workspace, lines: Iterable[tuple[str, int]]) -> None:
        """`lines` has the file names and line numbers that `path_at` will be asked for."""
        self._workspace: Final = workspace
        self._paths: Final[dict[tuple[str, int], list[tuple[int, Path]]]] = {line: [] for line in lines}
        self._visit(workspace.root, ())

    def path_at(self, file: str, line: int, column: int, found: str) -> Path:
        """Return the path for an error, or an empty one. The path of a missing key ends in that key."""
        paths = [entry for entry in self._paths.get((file, line), ()) if entry[0] <= column]
        if not paths:
            return ()
        nearest = max(start for start, _ in paths)
        candidates = [path for start, path in paths if start == nearest]
        # a rule in block style starts at its first key, so both have the same position
        missing = _MISSING.match(found)
        return (*candidates[0], missing[1]) if missing else candidates[-1]

    def _visit(self, node: Node, path: Path) -> None:
        if isinstance(node, TagTable):  # parsing is expensive
            file, lines = self._workspace.name_of(node.place.file), node.lines()
            if not any(name == file and line in lines for name, line in self._paths):
                return
        if isinstance(node, Mapping):
            for key, child in node.items.items():
                self._record(node.places[key], (*path, key))
                if not isinstance(child, Mapping | Sequence):
                    self._record(child.place, (*path, key))
                self._visit(child, (*path, key))
        elif isinstance(node, Sequence):
            for index, child in enumerate(node.items):
                self._record(child.place, (*path, index))
                self._visit(child, (*path, index))

    def _record(self, position: FilePosition, path: Path) -> None:
        paths = self._paths.get((self._workspace.name_of(position.file), position.line))
        if paths is not None:
            paths.append((position.column, path))
