"""Access to one mapping of an imported file. Keys that the importer never reads get a remark."""

from __future__ import annotations

from collections.abc import Iterator

from drivers.modbus.tools.importing.draft_builder import DraftBuilder
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Scalar, Sequence, to_python


class Fields:
    """The keys of one mapping. `what` names the mapping in remarks."""

    def __init__(self, node: Mapping, builder: DraftBuilder, label: str) -> None:
        self.node = node
        self._builder = builder
        self._label = label
        self._used_keys: set[str] = set()

    @property
    def position(self) -> FilePosition:
        """The position at which the mapping starts."""
        return self.node.place

    def position_of(self, key: str) -> FilePosition:
        """Return the position of a key, or of the mapping if the key is absent."""
        return self.node.places.get(key, self.node.place)

    def has(self, key: str) -> bool:
        """Return whether the key is present."""
        return key in self.node.items

    def value(self, *keys: str) -> object:
        """Return the plain value of the first key that is present, or None."""
        self._used_keys.update(keys)
        for key in keys:
            child = self.node.items.get(key)
            if child is not None:
                return to_python(child)
        return None

    def text(self, *keys: str, default: str = "") -> str:
        """Return a value as text. Numbers are converted."""
        value = self.value(*keys)
        if value is None:
            return default
        if isinstance(value, str | int | float) and not isinstance(value, bool):
            return str(value)
        self._report_wrong_type(keys, value, "text")
        return default

    def number(self, *keys: str) -> float | int | None:
        """Return a value as a number. Quoted and hexadecimal numbers are accepted."""
        value = self.value(*keys)
        if value is None or value == "":
            return None
        number = to_number(value)
        if number is None:
            self._report_wrong_type(keys, value, "a number")
        return number

    def integer(self, *keys: str) -> int | None:
        """Return a value as an integer."""
        number = self.number(*keys)
        if number is None or number == int(number):
            return None if number is None else int(number)
        self._report_wrong_type(keys, number, "an integer")
        return None

    def flag(self, key: str, *, default: bool) -> bool:
        """Return a value as a boolean."""
        value = self.value(key)
        return default if value is None else value is True or value in ("true", 1)

    def lists(self, key: str) -> list[Fields]:
        """Return a `Fields` for each mapping in the list under `key`."""
        self._used_keys.add(key)
        child = self.node.items.get(key)
        if child is None:
            return []
        if not isinstance(child, Sequence):
            self._report_wrong_type((key,), to_python(child), "a list")
            return []
        return list(self._of_list(key, child))

    def _of_list(self, key: str, node: Sequence) -> Iterator[Fields]:
        for item in node.items:
            if isinstance(item, Mapping):
                yield Fields(item, self._builder, _name(item, key))
            else:
                self._builder.remark(
                    item.place, f"{key}: found {format_value(to_python(item))}, expected a mapping"
                )

    def inner(self, key: str) -> Fields | None:
        """Return the nested mapping under `key`, or None."""
        self._used_keys.add(key)
        child = self.node.items.get(key)
        if isinstance(child, Mapping):
            return Fields(child, self._builder, f"{self._label} {key}")
        if child is not None and not (isinstance(child, Scalar) and child.value is None):
            self._report_wrong_type((key,), to_python(child), "a mapping")
        return None

    def get_node(self, key: str) -> Node | None:
        """Return the raw node under `key`, or None."""
        self._used_keys.add(key)
        return self.node.items.get(key)

    def ignore(self, *keys: str) -> None:
        """Mark keys as irrelevant, such as display settings or behaviour that the gateway has anyway."""
        self._used_keys.update(keys)

    def close(self) -> None:
        """Add a remark for each key that was not read."""
        self._builder.unknown_keys(self.node, self._used_keys, self._label)

    def _report_wrong_type(self, keys: tuple[str, ...], value: object, expected: str) -> None:
        key = next((candidate for candidate in keys if candidate in self.node.items), keys[0])
        self._builder.remark(
            self.position_of(key), f"{self._label}: {key} is {format_value(value)}, expected {expected}"
        )


def to_number(value: object) -> float | int | None:
    """Convert a number or numeric text to a number.

    Return None for anything else, including infinity and overlong text.
    """
    if isinstance(value, bool) or not isinstance(value, int | float | str):
        return None
    try:
        if isinstance(value, str):
            text = value.strip()
            value = int(text, 16) if text.lower().startswith(("0x", "-0x")) else _parse_number(text)
        return value if abs(value) < 1e300 else None
    except (ValueError, OverflowError):
        return None


def _parse_number(text: str) -> float | int:
    if len(text) > 40:
        raise ValueError("too long")
    try:
        return int(text)
    except ValueError:
        return float(text)


def _name(node: Mapping, key: str) -> str:
    for name_key in ("name", "tag", "title", "deviceName", "id"):
        child = node.items.get(name_key)
        if isinstance(child, Scalar) and isinstance(child.value, str):
            return f"'{child.value}'"
    return key
