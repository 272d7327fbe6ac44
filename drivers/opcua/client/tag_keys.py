"""Configuration types for method and event tags: method arguments and event fields."""

from __future__ import annotations

from typing import Annotated, Any, Final, NamedTuple

from pydantic import PlainValidator, WithJsonSchema

from drivers.opcua.client.addressing.address import parse_names, split_namespace
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault
from gateway.core.point import Value

VALUE: Final = "value"  # in a list of arguments: placeholder for the written value
VALUES: Final = "values"  # instead of a list: the written value contains all arguments
_CALL: Final = "a list of arguments such as [value, 5], or values"
_FIELD: Final = "a field such as Severity, ActiveState/Id or nsu=urn:acme:press;Batch"


class MethodArguments(NamedTuple):
    """The configured arguments of a method. `given` is None if the written value contains all arguments."""

    given: tuple[Any, ...] | None  # the items are of type Value

    @property
    def has_value(self) -> bool:
        """Whether the arguments depend on the written value."""
        return self.given is None or VALUE in self.given

    def with_value(self, value: Value) -> list[Value]:
        """Return the configured arguments with `value` substituted for the placeholder."""
        return [value if argument == VALUE else argument for argument in self.given or ()]

    def __str__(self) -> str:
        return VALUES if self.given is None else f"({', '.join(map(str, self.given))})"


def _arguments(value: Any) -> MethodArguments:
    if isinstance(value, MethodArguments):
        return value
    if value == VALUES:
        return MethodArguments(None)
    if not isinstance(value, list) or None in value:
        raise fault(format_value(value), _CALL)
    return MethodArguments(tuple(value))


ArgumentsField = Annotated[
    MethodArguments,
    PlainValidator(_arguments),
    WithJsonSchema(
        {
            "anyOf": [
                {"const": VALUES},
                {"type": "array", "items": {"type": ["string", "number", "boolean", "array", "object"]}},
            ]
        }
    ),
]


class EventField(NamedTuple):
    """An event field.

    `path` is its browse path from the event; all names are in one namespace, by default 0.
    """

    uri: str | None
    namespace: int  # namespace index, used if there is no URI
    path: tuple[str, ...]

    @property
    def name(self) -> str:
        """The field's key in the tag's value."""
        return "/".join(self.path)


def _event_field(value: Any) -> EventField:
    if isinstance(value, EventField):
        return value
    if not isinstance(value, str):
        raise fault(format_value(value), _FIELD)
    try:
        uri, namespace, rest = split_namespace(value.strip())
        return EventField(uri, namespace, parse_names(f"/{rest}"))
    except ValueError as error:
        raise fault(f"{format_value(value)}: {error}", _FIELD) from None


EventFieldName = Annotated[
    EventField, PlainValidator(_event_field), WithJsonSchema({"type": "string", "minLength": 1})
]
