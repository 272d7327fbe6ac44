"""The `ignored` section of a document map: field paths that are deliberately not mapped."""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import AfterValidator, Field, PlainValidator

from gateway.config.faults import Collector, validate
from gateway.config.model import Model
from gateway.config.scalars import shown
from gateway.config.tree import Mapping, plain
from gateway.config.tree import Sequence as List
from gateway.config.values import fault
from gateway.core.document_values import PlacePattern

SECTION: Final = "ignored"


def _place(text: str) -> str:
    try:
        PlacePattern(text)
    except ValueError as error:
        raise fault(shown(text), str(error)) from None
    return text


def _places(value: object) -> tuple[str, ...]:
    is_text = isinstance(value, str | int) and not isinstance(value, bool)
    paths = tuple(str(value).split()) if is_text else ()
    if not paths:
        raise fault(shown(value), "field paths, separated by spaces")
    return tuple(map(_place, paths))


def _texts(value: object) -> tuple[str, ...]:
    texts = value if isinstance(value, list) else [value]
    if not texts or not all(isinstance(text, str) for text in texts):
        raise fault(shown(value), "a string, or a list of strings")
    return tuple(texts)


Places = Annotated[Any, PlainValidator(_places)]  # tuple[str, ...]


class IgnoredPlaces(Model):
    """Field paths that a map omits for one stated reason. This has no effect on the map's output."""

    at: Places = Field(description="Field paths, separated by spaces. Each includes everything nested in it.")
    parts: Places = Field(
        (), description="Restricts the entry to these parts of each field, such as components."
    )
    when: dict[Annotated[str, AfterValidator(_place)], Annotated[Any, PlainValidator(_texts)]] = Field(
        default_factory=dict,
        description="Applies only if each of these field paths has one of the given values.",
    )
    why: str = Field(min_length=1, description="The reason why these fields are not mapped.")

    def patterns(self) -> list[str]:
        """Return the text of each `PlacePattern`."""
        return [f"{path}.{part}" for path in self.at for part in self.parts] or list(self.at)


def read_ignored(root: Mapping, errors: Collector) -> tuple[IgnoredPlaces, ...]:
    """Return the valid entries of a map or a file of shapes, and add the others to `errors`."""
    node = root.items.get(SECTION)
    if node is None:
        return ()
    if not isinstance(node, List):
        errors.add((node.place, shown(plain(node)), f"{SECTION}: [{{at: PATHS, why: TEXT}}, …]"))
        return ()
    entries = []
    for item in node.items:
        entry, entry_errors = validate(IgnoredPlaces, item, plain(item), item.place)
        for error in entry_errors:
            errors.add(error)
        if entry is not None and not entry_errors:
            entries.append(entry)
    return tuple(entries)
