"""Parse YAML as Home Assistant does: YAML 1.1 with anchors, aliases and custom tags."""

from __future__ import annotations

from typing import Any, Final

import yaml

from gateway.config.parsing.scalars import clip
from gateway.config.parsing.syntax import describe_yaml_error
from gateway.config.parsing.tree import Atom, FilePosition, Mapping, Node, Scalar, Sequence
from gateway.core.errors import ConfigError

_DEPTH_MAX: Final = 32
_UNKNOWN: Final = object()


class Tagged(Scalar):
    """A reference to a value stored elsewhere: a tag such as `!include`, with its argument as the value."""

    tag: str = ""


def read_yaml(text: str, file: str) -> Node | None:
    """Parse one document into a tree, or return None if it is empty. An alias shares the node of its anchor.

    Raises `ConfigError` for invalid YAML.
    """
    reader = _Reader(text, file)
    try:
        return reader.document()
    except yaml.YAMLError as error:
        line, column, actual, expected = describe_yaml_error(error, text)
        raise ConfigError(
            f"{FilePosition(file, line + 1, column + 1)}: found {actual}, expected {expected}"
        ) from None


class _Reader:
    """Builds nodes from parser events. It uses an explicit stack, so nesting does not recurse."""

    def __init__(self, text: str, file: str) -> None:
        self._text = text
        self._file = file
        self._plain = yaml.SafeLoader("")
        self._resolved_cache: dict[str, Any] = {}
        self._anchors: dict[str, Node] = {}
        self._open: list[tuple[Mapping | Sequence, str | None]] = []  # open collections and their anchors
        # for each open mapping, the key that awaits its value
        self._keys: list[tuple[str | int, FilePosition] | None] = []
        self._root: Node | None = None

    def document(self) -> Node | None:
        next_event = getattr(yaml, "CBaseLoader", yaml.BaseLoader)(self._text).get_event
        while not isinstance(event := next_event(), yaml.DocumentEndEvent | yaml.StreamEndEvent):
            if isinstance(event, yaml.ScalarEvent):
                self._attach(self._scalar(event), event.anchor)
            elif isinstance(event, yaml.AliasEvent):
                if event.anchor not in self._anchors:
                    raise ConfigError(
                        f"{self._position(event)}: found the alias '*{clip(str(event.anchor))}', expected an "
                        "earlier '&' anchor with that name"
                    )
                self._attach(self._anchors[event.anchor], None)
            elif isinstance(event, yaml.CollectionStartEvent):
                self._start_collection(event)
            elif isinstance(event, yaml.MappingEndEvent | yaml.SequenceEndEvent):
                node, anchor = self._open.pop()
                self._keys.pop()
                self._attach(node, anchor)
        return self._root

    def _start_collection(self, event: Any) -> None:
        position = self._position(event)
        if len(self._open) >= _DEPTH_MAX:
            raise ConfigError(
                f"{position}: found more than {_DEPTH_MAX} nesting levels, expected a flatter file"
            )
        node = Mapping(position) if isinstance(event, yaml.MappingStartEvent) else Sequence(position)
        self._open.append((node, event.anchor))
        self._keys.append(None)

    def _scalar(self, event: Any) -> Scalar:
        position = self._position(event)
        if event.tag is not None and event.tag.startswith("!") and event.tag != "!":
            return Tagged(event.value, position, event.tag)
        return Scalar(event.value if event.style else self._resolve_scalar(event.value), position)

    def _resolve_scalar(self, text: str) -> Atom:
        """Resolve numbers, booleans and null by the rules of YAML 1.1: `on` is true and 0x10 is 16."""
        value = self._resolved_cache.get(text, _UNKNOWN)
        if value is _UNKNOWN:
            tag = self._plain.resolve(yaml.ScalarNode, text, (True, False))
            try:
                value = self._plain.construct_object(yaml.ScalarNode(tag, text))
            # invalid literals such as 0b or 99999-99-99 are kept as text
            except (ValueError, yaml.YAMLError):
                value = text
            self._resolved_cache[text] = value = (
                value if isinstance(value, str | int | float | None) else text
            )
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
        else:  # the last of duplicate keys wins, as in Home Assistant
            value = node.value if isinstance(node, Scalar) else ""
            self._keys[-1] = (value if isinstance(value, str | int) else str(value), node.place)

    def _position(self, event: Any) -> FilePosition:
        return FilePosition(self._file, event.start_mark.line + 1, event.start_mark.column + 1)
