"""The values of answers, options, conditions and extensions.

The readers skip malformed content, which the rules of the resource type report.
"""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import Any, Final, NamedTuple, TypeAlias, TypeVar

from drivers.fhir.fhirpath.equality import compare
from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.quantity import from_element, quantity_key
from drivers.fhir.fhirpath.temporal import Temporal
from drivers.fhir.validation.examination import format_value
from drivers.fhir.validation.primitives import PRIMITIVES

Json: TypeAlias = Mapping[str, Any]
_Member = TypeVar("_Member")
_TEMPORAL: Final = frozenset({"Date", "DateTime", "Instant", "Time"})
_PRIMITIVES: Final = {name[0].upper() + name[1:]: primitive for name, primitive in PRIMITIVES.items()}


class Value(NamedTuple):
    """The value of a choice element. `type` is the suffix of its JSON key, such as String or Coding."""

    type: str
    content: Any

    def __str__(self) -> str:
        if self.type == "Coding":
            system = self.text("system")
            return format_value(self.text("code") or self.text("display")) + (system and f" from {system}")
        if self.type == "Quantity":
            return (
                f"{format_value(self.content.get('value'))} {self.text('code') or self.text('unit')}".strip()
            )
        return format_value(self.text("reference") if self.type == "Reference" else self.content)

    def text(self, name: str) -> str:
        """Return a string element of a complex value, or an empty string."""
        return member(self.content, name, str) or ""

    def key(self) -> Hashable:
        """Return a key that is equal for equal values. The display name of a code is ignored."""
        if self.type == "Coding":
            code = self.text("code")
            return (self.type, self.text("system"), code, "" if code else self.text("display"))
        if self.type == "Reference":
            identifier = Value("Identifier", self.content.get("identifier"))
            return (
                self.type,
                self.text("reference") or (identifier.text("system"), identifier.text("value")),
            )
        value = self.operand()
        if isinstance(value, Temporal):
            return ("Temporal", value.key)
        if self.type == "Quantity" and value is not None:
            return (self.type, quantity_key(value))
        return ("Decimal" if self.type == "Integer" else self.type, value)

    def operand(self) -> Any:
        """Return the value as FHIRPath compares it, or None if it has no order."""
        if self.type in _TEMPORAL:
            return Temporal.read(self.content)
        if self.type == "Quantity":
            return from_element(self.content)
        return None if isinstance(self.content, dict) else self.content

    def compare(self, other: Value) -> int | None:
        """Return -1, 0 or 1, or None if types, units or precision leave the order open."""
        try:
            return compare(self.operand(), other.operand())
        except EvaluationError:
            return None


def member(holder: Any, name: str, type_: type[_Member]) -> _Member | None:
    """Return an element of an object if it has this JSON type."""
    value = holder.get(name) if isinstance(holder, dict) else None
    return value if type(value) is type_ else None


def objects(holder: Any, name: str) -> Sequence[Json]:
    """Return the objects in a list element."""
    return [item for item in member(holder, name, list) or () if isinstance(item, dict)]


def valueless_type(answer: Json) -> str:
    """Return the type of an answer's primitive value if it has only extensions, or else an empty string."""
    keys = (key for key in answer if key.startswith("_value") and key[1:] not in answer)
    return next(keys, "").removeprefix("_value")


def read_value(holder: Json, prefix: str = "value") -> Value | None:
    """Return the value of the choice element `prefix[x]`, or None if it is absent or malformed."""
    for key, content in holder.items():
        if key.startswith(prefix):
            type_name = key[len(prefix) :]
            primitive = _PRIMITIVES.get(type_name)
            is_valid = isinstance(content, dict) if primitive is None else primitive.is_valid(content)
            return Value(type_name, content) if is_valid else None
    return None
