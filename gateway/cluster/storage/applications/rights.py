"""The rights of an application: verbs, each with a pattern of keys or tags."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final

from gateway.core.errors import GatewayError

READ: Final = "read"
WRITE: Final = "write"
READ_TAGS: Final = "read-tags"
COMMAND: Final = "command"
VERBS: Final = {
    READ: "keys and objects",
    WRITE: "keys and objects, including deletion",
    READ_TAGS: "values and history of tags, as DEVICE/TAG",
    COMMAND: "setting tags, as DEVICE/TAG",
}

# Limit (Storage platform): Rights per application.
# Beyond: The change is rejected.
RIGHTS_MAX: Final = 100  # per application
RIGHT_CHARACTERS_MAX: Final = 1100  # a key of 1024 bytes plus the verbs

# after a comma, a word counts as a verb if it is one, or if a pattern follows it
_VERB_LIST: Final = re.compile(rf"^\s*[\w-]+(?:\s*,\s*(?:(?:{'|'.join(VERBS)})(?![^\s,])|[\w-]+(?=\s+\S)))+")


class InvalidRightError(GatewayError):
    """The text of a right is invalid."""


class Pattern:
    """A name pattern in which each `*` matches any text, including empty text and slashes."""

    __slots__ = ("_first", "_is_exact", "_last", "_middle")

    def __init__(self, text: str) -> None:
        first, *rest = text.split("*")
        self._is_exact: Final = not rest
        self._first: Final = first
        self._last: Final = rest[-1] if rest else ""
        self._middle: Final = tuple([part for part in rest[:-1] if part])

    def matches(self, name: str) -> bool:
        """Return whether `name` matches.

        The time depends on the name's length, with no backtracking for any pattern.
        """
        if self._is_exact:
            return name == self._first
        if not name.startswith(self._first):
            return False
        if not self._last and not self._middle:
            return True
        position, end = len(self._first), len(name) - len(self._last)
        for part in self._middle:
            position = name.find(part, position, end)
            if position < 0:
                return False
            position += len(part)
        return position <= end and name.endswith(self._last)

    def overlaps(self, first: str, end: str) -> bool:
        """Return whether the pattern can match a name from `first` up to but excluding `end` (empty for no
        bound).
        """
        if self._is_exact:
            return first <= self._first and (not end or self._first < end)
        return (first <= self._first or first.startswith(self._first)) and (not end or self._first < end)


class Rights:
    """All rights of one application. Anything that no right grants is denied."""

    __slots__ = ("_patterns",)

    def __init__(self, texts: Iterable[str]) -> None:
        """Parse rights in the format of `--may`. Raise `InvalidRightError` if one is invalid."""
        self._patterns: Final[dict[str, tuple[Pattern, ...]]] = dict.fromkeys(VERBS, ())
        for text in texts:
            verbs, pattern = _parse_right(text)
            for verb in verbs:
                self._patterns[verb] += (Pattern(pattern),)

    def may(self, verb: str, name: str) -> bool:
        """Return whether `verb` is allowed for `name`, which is a key or a tag as DEVICE/TAG."""
        for pattern in self._patterns[verb]:  # noqa: SIM110 - twice as fast as `any`; hot path
            if pattern.matches(name):
                return True
        return False

    def may_any(self, verb: str) -> bool:
        """Return whether `verb` is allowed for at least one pattern."""
        return bool(self._patterns[verb])

    def may_within(self, verb: str, first: str, end: str) -> bool:
        """Return whether `verb` may be allowed for some name from `first` up to but excluding `end`."""
        return any(pattern.overlaps(first, end) for pattern in self._patterns[verb])


class NarrowedRights(Rights):
    """What both an application's rights and the scope of its token allow."""

    __slots__ = ("_granted",)

    def __init__(self, scope: Iterable[str], granted: Callable[[], Rights]) -> None:
        """`scope` has the format of `--may`. `granted` returns the application's current rights."""
        super().__init__(scope)
        self._granted: Final = granted

    def may(self, verb: str, name: str) -> bool:
        """As `Rights.may`."""
        return super().may(verb, name) and self._granted().may(verb, name)

    def may_any(self, verb: str) -> bool:
        """As `Rights.may_any`."""
        return super().may_any(verb) and self._granted().may_any(verb)

    def may_within(self, verb: str, first: str, end: str) -> bool:
        """As `Rights.may_within`."""
        return super().may_within(verb, first, end) and self._granted().may_within(verb, first, end)


def _parse_right(text: str) -> tuple[list[str], str]:
    """Split a right such as `read,write recipes/*` into its verbs and pattern."""
    verb_list, _, pattern = text.strip().partition(" ")
    pattern = pattern.strip()
    verbs = [part for part in verb_list.split(",") if part]
    for verb in verbs:
        if verb not in VERBS:
            raise InvalidRightError(
                f"found the verb {verb!r:.50} in {text!r:.100}, expected {', '.join(VERBS)}"
            )
    if not verbs or not pattern:
        raise InvalidRightError(
            f"found {text!r:.100}, expected verbs and a pattern, such as 'read,write recipes/*'"
        )
    if len(text) > RIGHT_CHARACTERS_MAX:
        raise InvalidRightError(
            f"found a right of {len(text)} characters, expected at most {RIGHT_CHARACTERS_MAX}"
        )
    if not pattern.isprintable():
        raise InvalidRightError(f"found {pattern!r:.100}, expected a pattern without control characters")
    return verbs, pattern


def _without_spaces_between_verbs(text: str) -> str:
    """Turn `read, write x` into `read,write x`. This is only for input: stored rights keep their meaning."""
    return _VERB_LIST.sub(lambda verbs: "".join(verbs[0].split()), text)


def normalise_rights(texts: Iterable[str]) -> tuple[str, ...]:
    """Validate and normalise rights, and remove duplicates. Raise `InvalidRightError` if one is invalid."""
    unique: dict[str, None] = {}
    for text in texts:
        verbs, pattern = _parse_right(_without_spaces_between_verbs(text))
        unique[f"{','.join(dict.fromkeys(verbs))} {pattern}"] = None
    if len(unique) > RIGHTS_MAX:
        raise InvalidRightError(f"found {len(unique)} rights, expected at most {RIGHTS_MAX}")
    return tuple(unique)
