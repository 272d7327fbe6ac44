"""Shapes and tables shared by several document maps, in files that a map includes with `use`.

`use: common` loads `shapes/common.yaml` next to the map, or else the built-in file.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from gateway.config.faults import Collector
from gateway.config.mapfiles.ignored import IgnoredFields, read_ignored
from gateway.config.mapfiles.maps import installed_maps, read_sections
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.scalars import choice, format_value
from gateway.config.parsing.tree import FilePosition, Scalar, position_of, to_python
from gateway.config.parsing.tree import Mapping as Tree
from gateway.config.parsing.tree import Sequence as List

DIRECTORY: Final = "shapes"
SECTIONS: Final = ("map", "use", "tables", "shapes", "ignored")
_DEPTH_MAX: Final = 5  # maximum nesting depth of `use`


class Shared(msgspec.Struct, frozen=True):
    """The shapes, tables and ignored paths of a map, including those from the files that it uses."""

    shapes: Mapping[str, Any] = {}
    tables: Mapping[str, Mapping[str, Any]] = {}
    files: tuple[Path, ...] = ()  # the files that they come from, excluding the map itself
    roots: Mapping[str, Tree] = {}  # shape name → YAML tree of the file that defines it
    ignored: tuple[IgnoredFields, ...] = ()

    def merged_over(self, other: Shared) -> Shared:
        """Return the union with `other`. This object takes precedence for names that are in both."""
        return Shared(
            {**other.shapes, **self.shapes},
            {**other.tables, **self.tables},
            tuple(dict.fromkeys((*self.files, *other.files))),
            {**other.roots, **self.roots},
            (*self.ignored, *(item for item in other.ignored if item not in self.ignored)),
        )

    def without_text(self) -> Shared:
        """Return a copy without the YAML trees, like `DocumentMap.without_text`."""
        return msgspec.structs.replace(self, roots={}, ignored=())


class SharedFiles:
    """Finds and reads the shape files that maps use."""

    def __init__(self, read_file: Callable[[Path], bytes] = read_bounded) -> None:
        self._installed: Final = [directory / "documents" for directory in installed_maps()]
        self._read_file: Final = read_file

    def definitions(self, root: Tree, path: Path, errors: Collector) -> Shared:
        """Return the definitions in a map or shape file, merged with those of the files that it uses."""
        return self._merge_definitions(root, path, errors, depth=0)

    def _merge_definitions(self, root: Tree, path: Path, errors: Collector, *, depth: int) -> Shared:
        shapes = _objects(root, "shapes", errors)
        shared = Shared(
            shapes, _tables(root, errors), (), dict.fromkeys(shapes, root), read_ignored(root, errors)
        )
        for name, position in _used_files(root, errors):
            available = self._available_files(path)
            if name not in available or depth == _DEPTH_MAX:
                expected = (
                    choice(name, available)
                    if name not in available
                    else f"at most {_DEPTH_MAX} levels of nested use"
                )
                errors.add((position, f"no shape file {format_value(name)}", expected))
                continue
            used = read_sections(
                available[name], SECTIONS, errors, what="a shape file", read_file=self._read_file
            )
            if used is not None:
                inner = self._merge_definitions(used, available[name], errors, depth=depth + 1)
                shared = shared.merged_over(
                    msgspec.structs.replace(inner, files=(available[name], *inner.files))
                )
        return shared

    def _available_files(self, path: Path) -> dict[str, Path]:
        """Return the available shape files by name.

        Those in the `shapes` folder next to or containing `path` take precedence.
        """
        near = path.parent if path.parent.name == DIRECTORY else path.parent / DIRECTORY
        folders = [
            near,
            *(directory for folder in self._installed for directory in sorted(folder.glob(f"*/{DIRECTORY}"))),
        ]
        files: dict[str, Path] = {}
        for folder in folders:
            for file in sorted(folder.glob("*.yaml")):
                files.setdefault(file.stem, file)
        return files


def _used_files(root: Tree, errors: Collector) -> Iterator[tuple[str, FilePosition]]:
    node = root.items.get("use")
    for item in [] if node is None else node.items if isinstance(node, List) else [node]:
        if isinstance(item, Scalar) and isinstance(item.value, str):
            yield item.value, item.place
        else:
            errors.add(
                (item.place, format_value(to_python(item)), "the name of a shape file, or a list of names")
            )


def _objects(root: Tree, section: str, errors: Collector) -> Mapping[str, Any]:
    node = root.items.get(section)
    if node is None:
        return {}
    if not isinstance(node, Tree):
        errors.add((node.place, format_value(to_python(node)), f"{section}: {{NAME: …}}"))
        return {}
    return {str(name): to_python(child) for name, child in node.items.items()}


def _tables(root: Tree, errors: Collector) -> Mapping[str, Mapping[str, Any]]:
    tables = {}
    for name, table in _objects(root, "tables", errors).items():
        if isinstance(table, dict):
            tables[name] = {str(code): item for code, item in table.items()}
        elif isinstance(table, list):
            tables[name] = {str(code): str(code) for code in table}
        else:
            position = position_of(root, ("tables", name))
            errors.add(
                (position, format_value(table), "a mapping of code → output value, or a list of codes")
            )
    return tables
