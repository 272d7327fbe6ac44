"""What an application may do: verbs, each with a pattern of keys or tags."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.core.errors import GatewayError

READ: Final = "read"
WRITE: Final = "write"
READ_TAGS: Final = "read-tags"
COMMAND: Final = "command"
VERBS: Final = {
    READ: "keys and objects",
    WRITE: "keys and objects, also deleting them",
    READ_TAGS: "values and history of tags, as DEVICE/TAG",
    COMMAND: "setting tags, as DEVICE/TAG",
}

# Limit (Storage platform): Rights of one application.
# Beyond: The change is refused.
RIGHTS_MAX: Final = 100  # of one application
RIGHT_CHARACTERS_MAX: Final = 1100  # a key of 1024 bytes, and its verbs


class WrongRight(GatewayError):
    """A text that says no right."""


class Pattern:
    """A name, in which each `*` stands for any text, also for none and for one with slashes."""

    __slots__ = ("_first", "_is_exact", "_last", "_middle")

    def __init__(self, text: str) -> None:
        first, *rest = text.split("*")
        self._is_exact: Final = not rest
        self._first: Final = first
        self._last: Final = rest[-1] if rest else ""
        self._middle: Final = tuple([part for part in rest[:-1] if part])

    def matches(self, name: str) -> bool:
        """In time that grows with the name's length, whatever the pattern."""
        if self._is_exact:
            return name == self._first
        if not name.startswith(self._first):
            return False
        if not self._last and not self._middle:
            return True
        place, end = len(self._first), len(name) - len(self._last)
        for part in self._middle:
            place = name.find(part, place, end)
            if place < 0:
                return False
            place += len(part)
        return place <= end and name.endswith(self._last)

    def reaches(self, first: str, end: str) -> bool:
        """Whether it can match a name from `first` up to and without `end` (empty: to the last one)."""
        if self._is_exact:
            return first <= self._first and (not end or self._first < end)
        return (first <= self._first or first.startswith(self._first)) and (not end or self._first < end)


class Rights:
    """All that an application may do. Nothing is allowed that no right names."""

    __slots__ = ("_patterns",)

    def __init__(self, texts: Iterable[str]) -> None:
        """As `--may` has them. Raises `WrongRight`."""
        self._patterns: Final[dict[str, tuple[Pattern, ...]]] = dict.fromkeys(VERBS, ())
        for text in texts:
            verbs, pattern = _parts_of(text)
            for verb in verbs:
                self._patterns[verb] += (Pattern(pattern),)

    def may(self, verb: str, name: str) -> bool:
        """Whether a key, or a tag as DEVICE/TAG, is among what the verb is allowed for."""
        for pattern in self._patterns[verb]:  # noqa: SIM110 - half the time of `any`, in the way of every call
            if pattern.matches(name):
                return True
        return False

    def may_any(self, verb: str) -> bool:
        """Whether the verb is allowed for anything at all."""
        return bool(self._patterns[verb])

    def may_within(self, verb: str, first: str, end: str) -> bool:
        """Whether the verb can be allowed for a name from `first` up to and without `end`."""
        return any(pattern.reaches(first, end) for pattern in self._patterns[verb])


def _parts_of(text: str) -> tuple[list[str], str]:
    """Verbs and pattern of `read,write recipes/*`."""
    words, _, pattern = text.strip().partition(" ")
    pattern = pattern.strip()
    verbs = [word for word in words.split(",") if word]
    for verb in verbs:
        if verb not in VERBS:
            raise WrongRight(f"found the verb {verb!r:.50} in {text!r:.100}, expected {', '.join(VERBS)}")
    if not verbs or not pattern:
        raise WrongRight(f"found {text!r:.100}, expected verbs and a pattern, such as 'read,write recipes/*'")
    if len(text) > RIGHT_CHARACTERS_MAX:
        raise WrongRight(f"found a right of {len(text)} characters, expected {RIGHT_CHARACTERS_MAX} at most")
    if not pattern.isprintable():
        raise WrongRight(f"found {pattern!r:.100}, expected a pattern without control characters")
    return verbs, pattern


def checked(texts: Iterable[str]) -> tuple[str, ...]:
    """Rights as they are kept, each once. Raises `WrongRight`."""
    found: dict[str, None] = {}
    for text in texts:
        verbs, pattern = _parts_of(text)
        found[f"{','.join(dict.fromkeys(verbs))} {pattern}"] = None
    if len(found) > RIGHTS_MAX:
        raise WrongRight(f"found {len(found)} rights, expected {RIGHTS_MAX} at most")
    return tuple(found)
