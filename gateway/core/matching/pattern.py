"""Patterns over names and attributes: `*` is any text, `!` in front excludes."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final

EXCLUDE: Final = "!"


def glob(text: str) -> re.Pattern[str]:
    """Compile a glob pattern to a regular expression for `fullmatch`."""
    return re.compile(".*".join(re.escape(part) for part in re.split(r"\*+", text)), re.DOTALL)


def matching_names(pattern: str, names: Collection[str]) -> Iterable[str]:
    """Return the names that match a glob pattern. One without `*` is only looked up."""
    if "*" in pattern:
        return filter(glob(pattern).fullmatch, names)
    return [pattern] if pattern in names else []


ANY: Final = glob("*").pattern
"""The regular expression that matches every name. Callers compare with it to skip matching."""


class Where:
    """Selects points by attributes. Each attribute that is named must match its patterns.

    An attribute with only `!` patterns matches every other value, and points that do not have it.
    """

    __slots__ = ("_conditions",)

    def __init__(self, conditions: Iterable[tuple[str, Iterable[str]]]) -> None:
        self._conditions = [(name, *_compile_patterns(patterns)) for name, patterns in conditions]

    def __bool__(self) -> bool:
        return bool(self._conditions)

    def matches(self, attributes: Mapping[str, str]) -> bool:
        """Return whether a point with these attributes is selected."""
        return all(
            _matches(attributes.get(name), include, exclude) for name, include, exclude in self._conditions
        )


def _compile_patterns(patterns: Iterable[str]) -> tuple[list[re.Pattern[str]], list[re.Pattern[str]]]:
    texts = tuple(patterns)
    include = [glob(text) for text in texts if not text.startswith(EXCLUDE)]
    return include, [glob(text[1:]) for text in texts if text.startswith(EXCLUDE)]


def _matches(value: str | None, include: list[re.Pattern[str]], exclude: list[re.Pattern[str]]) -> bool:
    if value is None:
        return not include
    is_in = not include or any(pattern.fullmatch(value) for pattern in include)
    return is_in and not any(pattern.fullmatch(value) for pattern in exclude)
