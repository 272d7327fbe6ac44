"""YAML as Home Assistant reads it: YAML 1.1 with anchors, aliases and tags of its own."""

from __future__ import annotations

from typing import Any, Final

import yaml

from gateway.config.scalars import clip
from gateway.config.syntax import mistake_of
from gateway.config.tree import Atom, FilePosition, Mapping, Node, Scalar, Sequence
from gateway.core.errors import ConfigError

_DEPTH_MAX: Final = 32
_UNKNOWN: Final = object()


class Tagged(Scalar):
    """A value that stands elsewhere: the tag, such as `!include`, and as value what follows it."""

    tag: str = ""


def read_yaml(text: str, file: str) -> Node | None:
    """The tree of one document; None for an empty one. Aliases are the very node that they name.

    Raises `ConfigError` for what is no YAML.
    """
    reader = _Reader(text, file)
    try:
        return reader.document()
    except yaml.YAMLError as error:
        line, column, found, expected = mistake_of(error, text)
        raise ConfigError(
            f"{FilePosition(file, line + 1, column + 1)}: found {found}, expected {expected}"
        ) from None


class _Reader:
    """Events → nodes, with a stack of our own: nesting costs no recursion."""

    def __init__(self, text: str, file: str) -> None:
        self._text = text
        self._file = file
        self._plain = yaml.SafeLoader("")
        self._known: dict[str, Any] = {}
        self._anchors: dict[str, Node] = {}
        self._open: list[tuple[Mapping | Sequence, str | None]] = []  # with the anchor that each gets
        self._keys: list[
            tuple[str | int, FilePosition] | None
        ] = []  # of each open mapping: the key that waits
        self._root: Node | None = None

    def document(self) -> Node | None:
        next_event = getattr(yaml, "CBaseLoader", yaml.BaseLoader)(self._text).get_event
        while not isinstance(event := next_event(), yaml.DocumentEndEvent | yaml.StreamEndEvent):
            if isinstance(event, yaml.ScalarEvent):
                self._attach(self._scalar(event), event.anchor)
            elif isinstance(event, yaml.AliasEvent):
                if event.anchor not in self._anchors:
                    raise ConfigError(
                        f"{self._place(event)}: found the alias '*{clip(str(event.anchor))}', "
                        "expected '&' with that name above"
                    )
                self._attach(self._anchors[event.anchor], None)
            elif isinstance(event, yaml.CollectionStartEvent):
                self._begin(event)
            elif isinstance(event, yaml.MappingEndEvent | yaml.SequenceEndEvent):
                node, anchor = self._open.pop()
                self._keys.pop()
                self._attach(node, anchor)
        return self._root

    def _begin(self, event: Any) -> None:
        place = self._place(event)
        if len(self._open) >= _DEPTH_MAX:
            raise ConfigError(f"{place}: found more than {_DEPTH_MAX} levels, expected a flatter file")
        node = Mapping(place) if isinstance(event, yaml.MappingStartEvent) else Sequence(place)
        self._open.append((node, event.anchor))
        self._keys.append(None)

    def _scalar(self, event: Any) -> Scalar:
        place = self._place(event)
        if event.tag is not None and event.tag.startswith("!") and event.tag != "!":
            return Tagged(event.value, place, event.tag)
        return Scalar(event.value if event.style else self._resolved(event.value), place)

    def _resolved(self, text: str) -> Atom:
        """Numbers, booleans and null as YAML 1.1 has them: `on` is true, 0x10 is 16."""
        value = self._known.get(text, _UNKNOWN)
        if value is _UNKNOWN:
            tag = self._plain.resolve(yaml.ScalarNode, text, (True, False))  # type: ignore[no-untyped-call]  # of PyYAML
            try:
                value = self._plain.construct_object(yaml.ScalarNode(tag, text))
            except (ValueError, yaml.YAMLError):  # 0b, 99999-99-99: text for everybody else
                value = text
            self._known[text] = value = value if isinstance(value, str | int | float | None) else text
        return value  # type: ignore[no-any-return]  # _UNKNOWN is gone

    def _attach(self, node: Node, anchor: str | None) -> None:
        if anchor is not None:
            self._anchors[anchor] = node
        if not self._open:
            self._root = node
            return
        above = self._open[-1][0]
        if isinstance(above, Sequence):
            above.items.append(node)
        elif (waiting := self._keys[-1]) is not None:
            self._keys[-1] = None
            above.put(*waiting, node)
        else:  # the last one of equal keys counts, as there
            value = node.value if isinstance(node, Scalar) else ""
            self._keys[-1] = (value if isinstance(value, str | int) else str(value), node.place)

    def _place(self, event: Any) -> FilePosition:
        return FilePosition(self._file, event.start_mark.line + 1, event.start_mark.column + 1)
