"""Paths of browse names with wildcards: `/Press*/Temperature`, `/**/Temperature`."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from drivers.opcua.client.addressing.address import split_path

ANY_DEPTH: Final = "**"


class PathGlob:
    """Glob patterns for browse paths.

    `*` and `?` match characters within a name; `**` matches any number of names.
    """

    def __init__(self, *texts: str) -> None:
        """Compile the patterns. A path matches if it matches any of them. Raises ValueError."""
        self._paths: Final = [tuple([_compile_name(part) for part in split_path(text)]) for text in texts]

    def matches(self, names: Sequence[str]) -> bool:
        """Return whether the complete path `names` matches a pattern."""
        return any(_matches(path, names, is_whole=True) for path in self._paths)

    def may_match_below(self, names: Sequence[str]) -> bool:
        """Return whether a path below `names` could match a pattern."""
        return any(_matches(path, names, is_whole=False) for path in self._paths)


def _matches(path: Sequence[re.Pattern[str] | None], names: Sequence[str], *, is_whole: bool) -> bool:
    if not path:
        return is_whole and not names
    part, *rest = path
    if part is None:
        return not is_whole or any(_matches(rest, names[at:], is_whole=True) for at in range(len(names) + 1))
    if not names:
        return not is_whole
    return part.fullmatch(names[0]) is not None and _matches(rest, names[1:], is_whole=is_whole)


def _compile_name(part: str) -> re.Pattern[str] | None:
    """Compile the pattern for one name, or return None for `**`. `&` escapes the next character."""
    if part == ANY_DEPTH:
        return None
    tokens = re.findall(r"&.|[^&]", part, re.DOTALL)
    return re.compile("".join(_token_regex(token) for token in tokens), re.DOTALL)


def _token_regex(token: str) -> str:
    if len(token) == 2:
        return re.escape(token[1])
    return {"*": ".*", "?": "."}.get(token, re.escape(token))
