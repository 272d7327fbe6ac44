"""Parses groups, which are commands with several values, such as recipes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.command import Policy
from gateway.pipeline.translate.command_value import InvalidPayloadError, describe_input
from gateway.pipeline.translate.commands.command import ParsedCommand, RejectedCommand
from gateway.pipeline.translate.commands.command_fields import (
    check_names,
    command_id,
    duration_ns,
    issued_ns,
    pop_name,
)

# Limit (Commands): Values in one command over MQTT or HTTP.
# Beyond: The command is rejected.
VALUES_MAX: Final = 512
_SHARED_NAMES: Final = ("device", "t", "ttl")
_VALUE_NAMES: Final = ("device", "tag", "v", "op", "duration")
_EXAMPLE: Final = '{"device": "oven", "tag": "sp", "v": 180}'


class ParsedGroup(msgspec.Struct, frozen=True, kw_only=True):
    """A command with a list of at least one value. If one of them is invalid, none is written."""

    parts: tuple[ParsedCommand | RejectedCommand, ...]
    policies: tuple[Policy, ...] = ()  # one for each part, if rules apply to them
    id: str | None = None
    issued_ns: int | None = None
    reply_topic: bytes | None = None


ParsedMessage: TypeAlias = ParsedCommand | ParsedGroup | RejectedCommand


def group_from_fields(
    fields: Mapping[Any, Any],
    parse_value: Callable[[str, str, Mapping[Any, Any]], ParsedCommand | RejectedCommand],
    *,
    reply_topic: bytes | None = None,
) -> ParsedGroup:
    """Convert a decoded object with `values` to a group. Raises `InvalidPayloadError` if its form is wrong.

    `parse_value(device, tag, fields)` looks a point up and parses the command for it.
    """
    check_names(fields, ("id", "values", *_SHARED_NAMES))
    duration_ns(fields, "ttl")  # an error is reported once, not for each value
    values = fields.get("values")
    if not isinstance(values, list):  # brokers and libraries may reorder the keys of an object
        raise InvalidPayloadError(
            f"values: found {describe_input(values)}, expected a list such as [{_EXAMPLE}]"
        )
    if not 0 < len(values) <= VALUES_MAX:
        raise InvalidPayloadError(f"found {len(values)} values, expected 1 to {VALUES_MAX}")
    shared = {name: fields[name] for name in _SHARED_NAMES if name in fields}
    parts = []
    for index, item in enumerate(values):
        try:
            if not isinstance(item, dict):
                raise InvalidPayloadError(
                    f"found {describe_input(item)}, expected an object such as {_EXAMPLE}"
                )
            check_names(item, _VALUE_NAMES)
            merged = shared | item
            device, tag = pop_name(merged, "device", _EXAMPLE), pop_name(merged, "tag", _EXAMPLE)
        except InvalidPayloadError as error:
            raise InvalidPayloadError(f"values[{index}]: {error}") from None
        parts.append(parse_value(device, tag, merged))
    return ParsedGroup(
        parts=tuple(parts), id=command_id(fields), issued_ns=issued_ns(fields), reply_topic=reply_topic
    )


def rejection_status(parsed: ParsedMessage) -> int | None:
    """Return the HTTP status for an invalid message, or None for a valid one."""
    parts = parsed.parts if isinstance(parsed, ParsedGroup) else (parsed,)
    return next((part.status for part in parts if isinstance(part, RejectedCommand)), None)


def target_of_message(parsed: ParsedMessage) -> str:
    """Return the target of a message, or of its first value."""
    first = parsed.parts[0] if isinstance(parsed, ParsedGroup) else parsed
    return first.target if isinstance(first, RejectedCommand) else f"{first.device}/{first.tag}"
