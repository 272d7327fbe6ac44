"""Data types for the tags of the connected gateway: values, history and commands."""

from __future__ import annotations

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, TypeAlias

from edge_gateway.generated import gateway_service_pb2 as schema
from edge_gateway.limits import INT64, integer

Value: TypeAlias = "bool | int | float | str | bytes | list[Value] | dict[str, Value] | None"
_INTEGERS = range(INT64.start, 1 << 64)  # signed and unsigned


@dataclass(frozen=True)
class Tag:
    """The metadata of a tag. `name` is DEVICE/TAG."""

    name: str
    unit: str = ""
    description: str = ""
    type: str = ""
    is_writable: bool = False


@dataclass(frozen=True)
class Reading:
    """A tag's value with its quality, such as "good", and its time. `value` is None if there is no value.

    In a history, a reading with an empty tag marks a gap: no tag has data until the next reading.
    """

    tag: str
    value: Value
    quality: str
    time: datetime | None

    @property
    def is_good(self) -> bool:
        """Whether the value can be used as it is."""
        return self.quality.partition("/")[0] == "good"


@dataclass(frozen=True)
class TagUpdate:
    """An update of subscribed tags.

    `is_live` is whether the gateway's values are arriving; if not, all earlier readings are stale.
    """

    readings: tuple[Reading, ...]
    is_live: bool


@dataclass(frozen=True)
class CommandResult:
    """The outcome of a command ("verified", "sent", "rejected", "expired" or "unknown") and the reason for
    it.
    """

    id: str
    state: str
    reason: str


def tag_of(message: schema.TagDescription) -> Tag:
    """Convert a protobuf tag description to a `Tag`."""
    return Tag(message.tag, message.unit, message.description, message.type, message.is_writable)


def reading_of(message: schema.TagReading) -> Reading:
    """Convert a protobuf tag reading to a `Reading`."""
    kind = message.value.WhichOneof("kind")
    value: Any = None if kind is None else getattr(message.value, kind)
    if kind == "json":
        value = json.loads(value)
    time = message.time.ToDatetime(UTC) if message.HasField("time") else None
    return Reading(message.tag, value, message.quality, time)


def value_to(value: Value) -> schema.ProcessValue:
    """Convert a tag value to its protobuf message."""
    if isinstance(value, bool):
        return schema.ProcessValue(truth=value)
    if isinstance(value, int):
        if integer(value, "value", _INTEGERS) >= INT64.stop:
            return schema.ProcessValue(unsigned_integer=value)
        return schema.ProcessValue(integer=value)
    if isinstance(value, float):
        return schema.ProcessValue(number=value)
    if isinstance(value, str):
        return schema.ProcessValue(text=value)
    if isinstance(value, bytes):
        return schema.ProcessValue(data=value)
    return schema.ProcessValue(json=json.dumps(value))
