"""Writes resources as XML."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final
from xml.sax.saxutils import escape

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.resource import LEVELS_MAX
from drivers.fhir.fhirpath.model import Child, Types, ValueType, get_type_registry
from drivers.fhir.fhirpath.narrative import well_formedness_error

HEAD: Final = '<?xml version="1.0" encoding="UTF-8"?>\n'
_ESCAPES: Final = {'"': "&quot;", "\t": "&#9;", "\n": "&#10;", "\r": "&#13;"}
_UNWRITABLE: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


class UnwritableResourceError(ValueError):
    """A resource has content that XML or its type does not allow.

    The message gives the path and the content.
    """


def write_xml(resource: Mapping[str, Any], definitions: Definitions) -> bytes:
    """Serialise a resource as compact UTF-8 XML, with its elements in definition order.

    Equal resources give equal bytes, and numbers keep all digits. Raises `UnwritableResourceError`.
    """
    writer = _Writer(get_type_registry(definitions))
    text = "".join(writer.resource(resource, "", ' xmlns="http://hl7.org/fhir"', 0))
    return f"{HEAD}{text}".encode()


class _Writer:
    def __init__(self, types: Types) -> None:
        self._types: Final = types

    def resource(self, resource: Any, path: str, namespace: str, level: int) -> Iterator[str]:
        """Yield the XML of a resource, including its own tag."""
        name = resource.get("resourceType") if isinstance(resource, dict) else None
        type_ = self._types.find_by_name(name) if isinstance(name, str) else None
        if type_ is None or not type_.is_resource or type_.is_abstract:
            raise _unwritable(path or "resourceType", _format_value(name), "a type such as Patient")
        yield f"<{name}{namespace}"
        yield from self._content(resource, type_, path or type_.name, type_.name, level)

    def _content(
        self, value: Mapping[str, Any], type_: ValueType, path: str, tag: str, level: int
    ) -> Iterator[str]:
        """Yield the XML of an element from its attributes to its end tag."""
        if level > LEVELS_MAX:
            raise _unwritable(path, "too many levels of nesting", f"at most {LEVELS_MAX}")
        children = type_.keys
        unknown = [name for name in value if name.removeprefix("_") not in children]
        if unknown and not (unknown == ["resourceType"] and type_.is_resource):
            name = next(name for name in unknown if name != "resourceType")
            raise _unwritable(path, _format_value(name), f"an element of {type_.path}")
        for name, child in children.items():
            if child.is_attribute and value.get(name) is not None:
                yield f' {name}="{_attribute(value[name], f"{path}.{name}")}"'
        inner = [
            part
            for name, child in children.items()
            if not child.is_attribute and (name in value or f"_{name}" in value)
            for part in self._elements(value, name, child, f"{path}.{name}", level)
        ]
        if inner:
            yield ">"
            yield from inner
            yield f"</{tag}>"
        else:
            yield "/>"

    def _elements(
        self, content: Mapping[str, Any], name: str, child: Child, path: str, level: int
    ) -> Iterator[str]:
        """Yield the XML of all child elements with one name."""
        values = _as_sequence(content.get(name))
        extras = _as_sequence(content.get(f"_{name}"))
        for number in range(max(len(values), len(extras))):
            value = values[number] if number < len(values) else None
            extra = extras[number] if number < len(extras) else None
            item_path = f"{path}[{number}]" if child.is_list else path
            if child.type.is_primitive:
                yield from self._primitive(name, child.type, value, extra, item_path, level)
            elif not isinstance(value, dict):
                raise _unwritable(item_path, _format_value(value), "an object")
            elif child.type.is_resource:
                yield f"<{name}>"
                yield from self.resource(value, item_path, "", level + 1)
                yield f"</{name}>"
            else:
                yield f"<{name}"
                yield from self._content(value, child.type, item_path, name, level + 1)

    def _primitive(
        self, name: str, type_: ValueType, value: Any, extra: Any, path: str, level: int
    ) -> Iterator[str]:
        if type_.name == "xhtml":
            yield _narrative(value, path)
            return
        yield f"<{name}"
        if value is not None:
            yield f' value="{_attribute(value, path)}"'
        if extra is not None and not isinstance(extra, dict):
            raise _unwritable(path, _format_value(extra), "an object with id and extensions")
        yield from self._content(extra or {}, type_, path, name, level + 1)


def _as_sequence(value: Any) -> Sequence[Any]:
    return value if isinstance(value, list) else () if value is None else (value,)


def _attribute(value: Any, path: str) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, Decimal):
        exponent = value.as_tuple().exponent
        return f"{value:f}" if isinstance(exponent, int) and -100 < exponent <= 0 else str(value)
    if isinstance(value, int):
        return str(value)
    if not isinstance(value, str):
        raise _unwritable(path, _format_value(value), "a string, a number, true or false")
    if _UNWRITABLE.search(value):
        raise _unwritable(path, "a control character", "characters that are allowed in XML")
    return escape(value, _ESCAPES)


def _narrative(value: Any, path: str) -> str:
    """Return the narrative unchanged, after checking that it is well-formed."""
    error = (
        well_formedness_error(value)
        if isinstance(value, str)
        else f"found {_format_value(value)}, expected a string"
    )
    if error:
        raise UnwritableResourceError(f"{path}: {error}")
    return str(value)


def _unwritable(path: str, found: str, expected: str) -> UnwritableResourceError:
    return UnwritableResourceError(f"{path}: found {found}, expected {expected}")


def _format_value(value: Any) -> str:
    return repr(value) if isinstance(value, str) and len(value) < 40 else f"a {type(value).__name__}"
