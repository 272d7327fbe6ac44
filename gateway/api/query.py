"""The parameters of a request to the HTTP service. Each function raises ValueError, for people."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Final
from urllib.parse import parse_qs

from pydantic_core import PydanticCustomError

from gateway.config.values import duration_ns

WHY_CHARACTERS_MAX: Final = 200


def parameters(
    query: str, known: Sequence[str], *, repeated: Collection[str], count_max: int | None = None
) -> dict[str, list[str]]:
    """All texts of each. Only those that are `repeated` may come more than once."""
    found = parse_qs(query, keep_blank_values=True, max_num_fields=count_max)
    for key, texts in found.items():
        if key not in known:
            raise ValueError(f"unknown parameter {key!r}, expected {', '.join(known)}")
        if len(texts) > 1 and key not in repeated:
            raise ValueError(f"{key}: found {len(texts)} of them, expected one")
    return found


def last_of_each(query: str) -> dict[str, str]:
    """Of a parameter that comes several times, the last text."""
    return {name: texts[-1] for name, texts in parse_qs(query, keep_blank_values=True).items()}


def printable(key: str, text: str, characters_max: int = WHY_CHARACTERS_MAX) -> str:
    """What a person typed for the audit, without blanks around it."""
    text = text.strip()
    if len(text) > characters_max or not text.isprintable():
        expected = f"{characters_max} at most, all printable"
        raise ValueError(f"{key}: found {len(text)} characters, expected {expected}")
    return text


def printable_of(found: Mapping[str, list[str]], key: str) -> str:
    """As `printable`, of what `parameters` found; empty where it is not there."""
    return printable(key, found.get(key, [""])[0])


def duration_of(key: str, text: str) -> int:
    """`8h`, in ns."""
    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise ValueError(f"{key}: {error.message()}") from None


def signed_by(user: str, claimed: str) -> str:
    """For the audit: the user that a request came from, with the name that it gave if that is another."""
    return user if claimed in {"", user} else f"{claimed} ({user})"
