"""Finds the line numbers of elements in XML. It is used only when there are findings to report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from itertools import pairwise
from typing import Any, Final
from xml.parsers import expat

from drivers.fhir.validation.locations import Steps
from drivers.fhir.xml.reading import as_utf8


def find_lines(data: bytes, paths: Collection[Steps]) -> Mapping[Steps, int]:
    """Return the line of each path, given as steps such as `("Patient", "name", 1, "given", 0)`.

    A missing element gets the line of its nearest ancestor. `data` must be XML that `read_xml` has accepted.
    """
    root = _PathNode()
    for steps in paths:
        current = root
        for part in _parts(steps):
            current = current.below.setdefault(part, _PathNode())
    _Search(root).run(data)
    return {steps: _line(root, steps) for steps in paths}


class _PathNode:
    """An element on the path to one whose line is requested."""

    __slots__ = ("below", "count", "line")

    def __init__(self) -> None:
        self.line = 0  # 0 until the element is found
        self.below: Final[dict[tuple[str, int], _PathNode]] = {}  # children by name and index
        self.count: Final[Counter[str]] = Counter()  # child elements seen so far, by name


def _parts(steps: Steps) -> Iterator[tuple[str, int]]:
    """Yield the (name, index) pairs of a path. In XML, the content of JSON's `_given` is inside `given`."""
    for name, number in pairwise((*steps[1:], "")):
        if isinstance(name, str):
            yield name.removeprefix("_"), number if isinstance(number, int) else 0


def _line(root: _PathNode, steps: Steps) -> int:
    current, line = root, root.line
    for part in _parts(steps):
        current = current.below[part]
        if not current.line:
            break
        line = current.line
    return line


class _Search:
    def __init__(self, root: _PathNode) -> None:
        self._root: Final = root
        self._open: Final[list[_PathNode | None]] = []  # one entry per open tag
        self._parser: Final = expat.ParserCreate("utf-8", " ")
        self._parser.StartElementHandler = self._start
        self._parser.EndElementHandler = self._end

    def run(self, data: bytes) -> None:
        """Parse the XML and record the lines of the requested elements."""
        self._parser.Parse(as_utf8(data), True)

    def _start(self, name: str, _attributes: dict[str, Any]) -> None:
        if not self._open:
            self._root.line = self._parser.CurrentLineNumber
            self._open.append(self._root)
            return
        parent = self._open[-1]
        if parent is None or not parent.below:
            self._open.append(None)
            return
        tag = name.rpartition(" ")[2]
        if tag[0].isupper():  # the tag of a nested resource is not a step in the path
            self._open.append(parent)
            return
        node = parent.below.get((tag, parent.count[tag]))
        parent.count[tag] += 1
        if node is not None:
            node.line = self._parser.CurrentLineNumber
        self._open.append(node)

    def _end(self, _name: str) -> None:
        self._open.pop()
