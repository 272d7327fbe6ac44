"""Values with their FHIR types, and the child elements of each type."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.definitions.structure import Element, Structure
from drivers.fhir.fhirpath.errors import ExpressionError
from drivers.fhir.fhirpath.quantity import Quantity, from_element
from drivers.fhir.fhirpath.temporal import Temporal

_NO_CHILDREN: Final[Mapping[str, Any]] = {}
_NAMES_CACHED_MAX: Final = 256  # per type; expressions in documents can use any number of unknown names


class ValueType:
    """A FHIR type such as `Patient`, `HumanName` or `string`.

    A `BackboneElement` also has its element path.
    """

    __slots__ = (
        "_children",
        "_keys",
        "_names",
        "_steps",
        "is_abstract",
        "is_primitive",
        "is_resource",
        "name",
        "names",
        "path",
        "to_system",
    )

    def __init__(
        self,
        name: str,
        names: frozenset[str],
        children: Callable[[], Mapping[str, Child]],
        *,
        path: str = "",
        is_primitive: bool = False,
        is_abstract: bool = False,
    ) -> None:
        """Create a type.

        `names` holds its own name and those of its base types; `children` returns its children by JSON key.
        """
        self.name: Final = name
        self.names: Final = names
        self.path: Final = path or name
        self.is_primitive: Final = is_primitive
        self.is_abstract: Final = is_abstract  # actual values have a derived type
        self.is_resource: Final = "Resource" in names
        self.to_system: Final = _to_system(names, is_primitive=is_primitive)
        self._children: Final = children
        self._keys: Mapping[str, Child] | None = None
        self._names: Final[dict[str, frozenset[str]]] = {}
        self._steps: Final[dict[str, tuple[JsonKey, ...]]] = {}

    def __repr__(self) -> str:
        return f"ValueType({self.path})"

    @property
    def keys(self) -> Mapping[str, Child]:
        """The type's child elements, by JSON key."""
        if self._keys is None:
            self._keys = self._children()
        return self._keys

    def step(self, name: str) -> tuple[JsonKey, ...]:
        """Return the JSON keys of a child element, such as valueQuantity for `value`.

        Empty if there is no such element.
        """
        steps = self._steps.get(name)
        if steps is None:
            steps = tuple(
                JsonKey(key, f"_{key}", child.type) for key, child in self.keys.items() if child.name == name
            )
            if steps or len(self._steps) < _NAMES_CACHED_MAX:
                self._steps[name] = steps
        return steps

    def json_keys(self, name: str) -> frozenset[str]:
        """Return all possible JSON keys of a child element, including the `_` keys for ids and extensions."""
        keys = self._names.get(name)
        if keys is None:
            keys = frozenset(key for step in self.step(name) for key in (step.key, step.beside))
            self._names[name] = keys
        return keys


class Child(NamedTuple):
    """A child element of a type."""

    name: str  # the name used in paths: "value" for valueQuantity
    type: ValueType
    is_list: bool = False
    is_attribute: bool = False  # whether it is an attribute in XML


class JsonKey(NamedTuple):
    """One JSON key of an element, with its type."""

    key: str  # such as valueQuantity
    beside: str  # such as _valueString, which holds the id and extensions of a primitive value
    type: ValueType


class Types:
    """Registry of the FHIR types and their elements."""

    def __init__(self, definitions: Definitions) -> None:
        self._definitions: Final = definitions
        self._named: Final[dict[str, ValueType]] = {}

    def find_by_name(self, name: str) -> ValueType | None:
        """Return the type with this name, such as Patient, HumanName or string, or None if it is unknown."""
        cached = self._named.get(name)
        if cached is not None:
            return cached
        structure = self._definitions.type(name) if name.isalnum() else None
        if structure is None:
            return None
        # another thread may have cached it first
        return self._named.setdefault(name, self._of_structure(structure))

    def at(self, path: str) -> ValueType:
        """Return the type of the element at a path such as `Patient.contact.name`.

        Raises `ExpressionError`.
        """
        first, *steps = path.split(".")
        value_type = self.find_by_name(first)
        for step in steps:
            kinds = value_type.step(step.removesuffix("[x]")) if value_type is not None else ()
            value_type = kinds[0].type if len(kinds) == 1 else None
        if value_type is None:
            raise ExpressionError(f"found {path!r}, expected a FHIR R4 type or element path")
        return value_type

    def _of_structure(self, structure: Structure) -> ValueType:
        names, base = {structure.type}, structure
        while base.base:
            above = self._definitions.type(base.base)
            if above is None:
                break
            names.add(above.type)
            base = above
        is_primitive = structure.kind == "primitive-type"

        def children() -> Mapping[str, Child]:
            by_key = self._children(structure.root.children)
            return {key: child for key, child in by_key.items() if key != "value"} if is_primitive else by_key

        return ValueType(
            structure.name,
            frozenset(names),
            children,
            is_primitive=is_primitive,
            is_abstract=structure.is_abstract,
        )

    def _children(self, elements: Mapping[str, Element]) -> Mapping[str, Child]:
        return {
            key: Child(
                element.name, self._of_element(element, type_.code), element.is_list, element.is_attribute
            )
            for element in elements.values()
            for key, type_ in element.keys().items()
        }

    def _of_element(self, element: Element, code: str) -> ValueType:
        named = self.find_by_name(code)
        if named is None:
            raise ExpressionError(f"found the type {code!r} at {element.path}, expected a FHIR R4 type")
        if not element.children:
            return named
        return ValueType(code, named.names, lambda: self._children(element.children), path=element.path)

    def actual(self, type_: ValueType, value: Mapping[str, Any]) -> ValueType:
        """Return the concrete type of a value.

        For a resource, this is the type that its `resourceType` names.
        """
        name = value.get("resourceType") if type_.is_resource else None
        concrete = self.find_by_name(name) if isinstance(name, str) else None
        return type_ if concrete is None else concrete


@lru_cache(maxsize=4)
def get_type_registry(definitions: Definitions) -> Types:
    """Return the cached `Types` registry for these definitions."""
    return Types(definitions)


class TypedValue:
    """An element of a resource, with its FHIR type."""

    __slots__ = ("extras", "type", "value")

    def __init__(self, type_: ValueType, value: Any, extras: Mapping[str, Any] | None = None) -> None:
        """Wrap a JSON object, or a primitive's string, number or None.

        `extras` holds a primitive's id and extensions.
        """
        self.type: Final = type_
        self.value: Final = value
        self.extras: Final = extras

    def __repr__(self) -> str:
        return f"{self.type.name}({self.value!r})"

    @property
    def content(self) -> Mapping[str, Any]:
        """The JSON object that holds the element's children."""
        return (self.extras or _NO_CHILDREN) if self.type.is_primitive else self.value


def _to_system(names: frozenset[str], *, is_primitive: bool) -> Callable[[Any], Any] | None:
    """Return the converter from a FHIR type to a FHIRPath system type, or None if its values stay objects."""
    if "Quantity" in names:
        return from_element
    if not is_primitive:
        return None
    if names & {"dateTime", "instant"}:
        return _date_time
    return _time if names & {"date", "time"} else _identity


def _time(value: Any) -> Any:
    return (Temporal.read(value) or value) if isinstance(value, str) else value


def _date_time(value: Any) -> Any:
    """Parse a dateTime. A date such as `2026-01-31` is a dateTime with a precision of one day."""
    parsed = Temporal.read(value) if isinstance(value, str) else None
    if parsed is None or parsed.kind == "Time":
        return value
    return Temporal("DateTime", parsed.fields, parsed.zone_minutes)


def _identity(value: Any) -> Any:
    return value


def system_value(item: Any) -> Any:
    """Return the value that operators work on, or None if the element has none. Objects stay `TypedValue`."""
    if type(item) is not TypedValue:
        return item
    convert = item.type.to_system
    if convert is None:
        return item
    return convert(item.value)


def values(items: Sequence[Any]) -> list[Any]:
    """Return the system values of the items that have one."""
    return [value for item in items if (value := system_value(item)) is not None]


SYSTEM_TYPES: Final = {
    bool: "Boolean", int: "Integer", Decimal: "Decimal", str: "String", Quantity: "Quantity",
}  # fmt: skip


def system_type(value: Any) -> str:
    """Return the FHIRPath system type name of a value."""
    return value.kind if isinstance(value, Temporal) else SYSTEM_TYPES.get(type(value), "Any")
