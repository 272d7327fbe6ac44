"""Parses the query parameters of HTTP requests.

Errors are raised as `ValueError` with a user-facing message.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final
from urllib.parse import parse_qs

from pydantic_core import PydanticCustomError

from gateway.config.values import duration_ns

WHY_CHARACTERS_MAX: Final = 200


def parameters(
    query: str, allowed: Sequence[str], *, repeated: Collection[str], count_max: int | None = None
) -> dict[str, list[str]]:
    """Parse a query string into lists of values by key. Only keys in `repeated` may occur more than once."""
    values = parse_qs(query, keep_blank_values=True, max_num_fields=count_max)
    for key, texts in values.items():
        if key not in allowed:
            raise ValueError(f"unknown parameter {key!r}, expected {', '.join(allowed)}")
        if len(texts) > 1 and key not in repeated:
            raise ValueError(f"{key}: found {len(texts)} values, expected one")
    return values


def last_values(query: str) -> dict[str, str]:
    """Parse a query string, keeping only the last value of each parameter."""
    return {name: texts[-1] for name, texts in parse_qs(query, keep_blank_values=True).items()}


def printable(key: str, text: str, characters_max: int = WHY_CHARACTERS_MAX) -> str:
    """Validate and return user-entered text for the audit log, with surrounding whitespace removed."""
    text = text.strip()
    if len(text) > characters_max or not text.isprintable():
        expected = f"at most {characters_max}, all printable"
        raise ValueError(f"{key}: found {len(text)} characters, expected {expected}")
    return text


def printable_parameter(values: Mapping[str, list[str]], key: str) -> str:
    """Apply `printable` to a value from `parameters`. Return an empty string if the key is absent."""
    return printable(key, values.get(key, [""])[0])


def parse_duration_parameter(key: str, text: str) -> int:
    """Parse a duration parameter such as `8h` into nanoseconds."""
    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise ValueError(f"{key}: {error.message()}") from None


def audit_name(user: str, claimed: str) -> str:
    """Return the name for the audit log: the authenticated user, plus the claimed name if it differs."""
    return user if claimed in {"", user} else f"{claimed} ({user})"
