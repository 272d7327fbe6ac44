"""Reads the keys of a decoded command: its value, operation, id and times."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

from gateway.core.command import SET, Action, Operation
from gateway.core.point import Point, Value, ValueType
from gateway.core.values.point_kind import STEP_CODES, PointKind
from gateway.pipeline.translate.command_value import InvalidPayloadError, describe_input, value_from_json
from gateway.pipeline.translate.errors import did_you_mean

ID_CHARACTERS_MAX: Final = 128
TTL_SECONDS_MAX: Final = 86_400
NAMES: Final = ("id", "v", "t", "ttl", "op", "duration")
_OPERATIONS: Final = tuple(operation.value for operation in Operation)


def requested_action(fields: Mapping[str, Any]) -> Action:
    """Return the action that `op` and `duration` request. Raises `InvalidPayloadError`."""
    if "op" not in fields and "duration" not in fields:
        return SET
    name = fields.get("op", "set")
    if name not in _OPERATIONS:
        raise InvalidPayloadError(
            f"found op {describe_input(name)}, expected one of {', '.join(_OPERATIONS)}"
        )
    if "duration" in fields and name != "pulse":
        raise InvalidPayloadError(f'found a duration for {name}, expected it only with "op": "pulse"')
    pulse_ns = duration_ns(fields, "duration")
    if pulse_ns is not None and pulse_ns < 1_000_000:
        raise InvalidPayloadError(f"found duration {fields['duration']}, expected at least 0.001 seconds")
    return Action(Operation(name), pulse_ns)


def requested_value(point: Point, kind: PointKind | None, fields: Mapping[str, Any], action: Action) -> Value:
    """Return the value of a decoded command with this action. Raises `InvalidPayloadError`."""
    if "op" in fields:
        if action.operation in STEP_CODES:
            if "v" in fields:
                raise InvalidPayloadError(f"found a value with {action}, expected none: it moves one step")
            return STEP_CODES[action.operation]
        if kind is PointKind.STEP:  # its value would be taken for the code of a step
            raise InvalidPayloadError(f"found the operation {fields['op']}, expected raise or lower")
        if action.operation is Operation.PULSE and "v" not in fields and point.type is ValueType.BOOL:
            return True
    if "v" not in fields:
        raise InvalidPayloadError('found no "v", expected the value to set as "v"')
    return value_from_json(point, fields["v"], kind)


def check_names(fields: Mapping[Any, Any], names: Sequence[str]) -> None:
    """Raise `InvalidPayloadError` if a decoded command has a key that is not in `names`."""
    for name in fields:
        if name not in names:
            near = did_you_mean(name, names) if isinstance(name, str) else ""
            raise InvalidPayloadError(
                f"found {describe_input(name)}, expected one of {', '.join(names)}{near}"
            )


def command_id(fields: Mapping[str, Any]) -> str | None:
    """Return the id of a decoded command, or None. Raises `InvalidPayloadError`."""
    if "id" not in fields:
        return None
    identity = fields["id"]
    if (
        not isinstance(identity, str)
        or not 0 < len(identity) <= ID_CHARACTERS_MAX
        or not identity.isprintable()
    ):
        actual = describe_input(identity)
        raise InvalidPayloadError(
            f'found id {actual}, expected printable text of 1 to {ID_CHARACTERS_MAX} characters as "id"'
        )
    return identity


def issued_ns(fields: Mapping[str, Any]) -> int | None:
    """Return the issue time of a decoded command, or None. Raises `InvalidPayloadError`."""
    if "t" not in fields:
        return None
    time = fields["t"]
    if isinstance(time, bool) or not isinstance(time, int | float) or not 0 <= time < 2**63 / 1e6:
        raise InvalidPayloadError(
            f"found t {describe_input(time)}, expected milliseconds since 1970-01-01 UTC"
        )
    return time * 1_000_000 if isinstance(time, int) else round(time * 1e6)


def duration_ns(fields: Mapping[str, Any], key: str) -> int | None:
    """Return the duration that `key` gives in seconds, or None. Raises `InvalidPayloadError`."""
    if key not in fields:
        return None
    seconds = fields[key]
    if (
        isinstance(seconds, bool)
        or not isinstance(seconds, int | float)
        or not 0 < seconds <= TTL_SECONDS_MAX
    ):
        expected = f"more than 0 and at most {TTL_SECONDS_MAX} seconds"
        raise InvalidPayloadError(f"found {key} {describe_input(seconds)}, expected {expected}")
    return round(seconds * 1_000_000_000)


def pop_name(fields: dict[Any, Any], key: str, example: str) -> str:
    """Remove and return the name of a device or tag. Raises `InvalidPayloadError`."""
    if key not in fields:
        raise InvalidPayloadError(f'found no "{key}", expected an object such as {example}')
    name = fields.pop(key)
    if not isinstance(name, str) or not 0 < len(name) <= 256 or not name.isprintable():
        raise InvalidPayloadError(f"{key}: found {describe_input(name)}, expected the name of a {key}")
    return name
