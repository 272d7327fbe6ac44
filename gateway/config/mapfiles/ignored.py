"""The `ignored` section of a document map: field paths that are deliberately not mapped."""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import AfterValidator, Field, PlainValidator

from gateway.config.faults import Collector, validate
from gateway.config.model import Model
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import Mapping, to_python
from gateway.config.parsing.tree import Sequence as List
from gateway.config.values import fault
from gateway.core.documents.document_values import FieldPathPattern

SECTION: Final = "ignored"


def _validate_path(text: str) -> str:
    try:
        FieldPathPattern(text)
    except ValueError as error:
        raise fault(format_value(text), str(error)) from None
    return text


def _parse_paths(value: object) -> tuple[str, ...]:
    is_text = isinstance(value, str | int) and not isinstance(value, bool)
    paths = tuple(str(value).split()) if is_text else ()
    if not paths:
        raise fault(format_value(value), "field paths, separated by spaces")
    return tuple(map(_validate_path, paths))


def _texts(value: object) -> tuple[str, ...]:
    texts: list[Any] = value if isinstance(value, list) else [value]
    if not texts or not all(isinstance(text, str) for text in texts):
        raise fault(format_value(value), "a string, or a list of strings")
    return tuple(texts)


FieldPaths = Annotated[Any, PlainValidator(_parse_paths)]  # tuple[str, ...]


class IgnoredFields(Model):
    """Field paths that a map omits for one stated reason. This has no effect on the map's output."""

    at: FieldPaths = Field(
        description="Field paths, separated by spaces. Each includes everything nested in it."
    )
    parts: FieldPaths = Field(
        (), description="Restricts the entry to these parts of each field, such as components."
    )
    when: dict[Annotated[str, AfterValidator(_validate_path)], Annotated[Any, PlainValidator(_texts)]] = (
        Field(
            default_factory=dict,
            description="Applies only if each of these field paths has one of the given values.",
        )
    )
    why: str = Field(min_length=1, description="The reason why these fields are not mapped.")

    def patterns(self) -> list[str]:
        """Return the text of each `FieldPathPattern`."""
        return [f"{path}.{part}" for path in self.at for part in self.parts] or list(self.at)


def read_ignored(root: Mapping, errors: Collector) -> tuple[IgnoredFields, ...]:
    """Return the valid entries of a map or a file of shapes, and add the others to `errors`."""
    node = root.items.get(SECTION)
    if node is None:
        return ()
    if not isinstance(node, List):
        errors.add((node.place, format_value(to_python(node)), f"{SECTION}: [{{at: PATHS, why: TEXT}}, …]"))
        return ()
    entries = []
    for item in node.items:
        entry, entry_errors = validate(IgnoredFields, item, to_python(item), item.place)
        for error in entry_errors:
            errors.add(error)
        if entry is not None and not entry_errors:
            entries.append(entry)
    return tuple(entries)
