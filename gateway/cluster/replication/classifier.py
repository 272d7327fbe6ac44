"""The built-in classifier, which assigns a class to a value by patterns on its key and content."""

from __future__ import annotations

import codecs
import re
from collections.abc import Sequence
from typing import Final, Protocol

from gateway.core.matching.regular_expression import RegularExpression

# Limit (Storage platform): Part of an object or file that the `content` patterns of `classify` search.
# Beyond: The rest has no effect on the class.
SEARCHED_BYTES_MAX: Final = 1 << 20


class Pattern(Protocol):
    """A configured pattern. An empty `key` or `content` matches everything."""

    @property
    def name(self) -> str: ...
    @property
    def key(self) -> str: ...
    @property
    def content(self) -> str: ...


class PatternClassifier:
    """A list of compiled patterns, of which the first match applies."""

    def __init__(self, patterns: Sequence[Pattern]) -> None:
        """Compile the patterns. Raises `ValueError` for an invalid regular expression."""
        self.needs_content: Final = any(pattern.content for pattern in patterns)
        self._patterns: Final = [
            (pattern.name, _compile_wildcards(pattern.key or "*"), RegularExpression(pattern.content))
            for pattern in patterns
        ]

    def classify(self, key: str, content: bytes) -> tuple[str, int] | None:
        """Return the class and the number of the first matching pattern, counted from 1, or None."""
        text = _decode(content[:SEARCHED_BYTES_MAX]) if self.needs_content else ""
        for number, (name, key_pattern, content_pattern) in enumerate(self._patterns, 1):
            if key_pattern.fullmatch(key) and content_pattern.search(text):
                return name, number
        return None


def _compile_wildcards(pattern: str) -> RegularExpression:
    return RegularExpression(".*".join(map(re.escape, pattern.split("*"))), dot_matches_newline=True)


def _decode(content: bytes) -> str:
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return content.decode("utf-16" if is_utf16 else "utf-8-sig", errors="replace")
