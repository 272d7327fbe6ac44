"""Decides what happens to the keys of a request's body that its route does not know."""

from __future__ import annotations

import enum
import re
from collections.abc import Collection
from typing import Any, Final

import msgspec

from gateway.api.request import ApiError

_NAMED_MAX: Final = 5  # keys that a warning names
_EXAMINED_MAX: Final = 1000  # unknown keys that are compared with the known ones, which takes time
_KEY_CHARACTERS_MAX: Final = 100
_UNITS: Final = "ns|us|ms|millis|milliseconds|s|sec|secs|seconds|min|minutes"
_UNIT: Final = re.compile(rf"[-_ ](?:{_UNITS})$|(?<=[a-z])(?:{_UNITS.title()})$")
_SEPARATORS: Final = re.compile(r"[-_ .]")
_WORD_BREAKS: Final = re.compile(r"[-_ .]|(?<=[a-z])(?=[A-Z])")
_UNSAFE: Final = re.compile(r"[^\w .-]", re.ASCII)  # in a header or a log line


class UnknownKeys(enum.Enum):
    """A route's rule for unknown keys."""

    AS_IN_BODY = enum.auto()  # the body's Struct ignores or forbids them
    # For requests in which a dropped key changes the effect. Released programs may send keys of their own.
    REJECT_NEAR_MISSES = enum.auto()
    # For requests that grant access, where any key may be meant as a restriction. Programs send back what
    # they have read, so the keys of the response are allowed.
    REJECT = enum.auto()


def check_keys(body: bytes, rule: UnknownKeys, *, kind: Any, response: Any) -> str:
    """Return a warning about the keys that the Struct `kind` ignores, or "". Raises `ApiError`.

    `kind.synonyms`, if it exists, has the groups of its keys that mean the same. `kind.telltale_values`
    has pairs of a key that is too short to recognise when misspelt, and a value that shows it was meant.
    """
    try:
        keys = msgspec.json.decode(body, type=dict[str, msgspec.Raw])
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):  # the handler reports it
        return ""
    known, returned = _keys_of(kind), _keys_of(response)
    unknown = [key[:_KEY_CHARACTERS_MAX] for key in keys if key not in known]
    given = {key for key in known if key in keys}
    given.update(*(group for group in getattr(kind, "synonyms", ()) if not given.isdisjoint(group)))
    for key in [key for key in unknown if key not in returned][:_EXAMINED_MAX]:
        meant = next((name for name in known if _is_near_miss(key, name, given)), None)
        for name, value in getattr(kind, "telltale_values", ()):
            is_similar = _plain(key).startswith(name) or _is_within_edits(_plain(key), name, 1)
            is_telltale = bytes(keys.get(key, b"")).lower() == msgspec.json.encode(value)
            if is_similar and is_telltale and name not in given:
                meant = name
        words = _words(_UNIT.sub("", key))
        if meant is None and len(words) > 1 and all(len(word) > 3 and word in known for word in words):
            meant = None if words[-1] in given else words[-1]  # `pulse_duration`
        if meant is not None or rule is UnknownKeys.REJECT:
            expected = f"{meant!r}" if meant else f"one of {', '.join(known)}"
            detail = f"found the unknown key {key!r}, expected {expected}"
            raise ApiError(400, detail, field=key, found=key, expected=meant or ", ".join(known))
    if not unknown:
        return ""
    more = f" and {len(unknown) - _NAMED_MAX} more" if len(unknown) > _NAMED_MAX else ""
    names = ", ".join(_UNSAFE.sub("?", key) for key in unknown[:_NAMED_MAX])
    return f"unknown keys were ignored: {names}{more}"


def _keys_of(kind: Any) -> tuple[str, ...]:
    is_struct = isinstance(kind, type) and issubclass(kind, msgspec.Struct)
    return kind.__struct_encode_fields__ if is_struct else ()


def _is_near_miss(key: str, name: str, given: Collection[str]) -> bool:
    """Return whether `key` is the known key `name` in another style or unit, shortened or misspelt."""
    plain, plain_name = _plain(key), _plain(name)
    if plain == plain_name:
        return True
    if len(name) < 3:  # `uid` and `ts` are keys in their own right
        return False
    if _plain(_UNIT.sub("", key)) == _plain(_UNIT.sub("", name)):
        return True
    if name in given:  # `valve` beside `value`
        return False
    if len(name) == 3:  # `tll`, but not `who` for `why`
        return len(plain) > 1 and set(plain) == set(plain_name)
    return _is_shortened(key, name) or _is_within_edits(plain, plain_name, 1 if len(plain_name) < 10 else 2)


def _is_shortened(key: str, name: str) -> bool:
    """Return whether `key` abbreviates a name of several words, as `config_only` and `onlyConfig` do."""
    words, full_words = sorted(_words(key)), sorted(name.split("_"))
    return len(words) == len(full_words) > 1 and all(
        len(word) >= 3 and full.startswith(word) for word, full in zip(words, full_words, strict=True)
    )


def _words(key: str) -> list[str]:
    return [word.lower() for word in _WORD_BREAKS.split(key)]


def _plain(key: str) -> str:
    return _SEPARATORS.sub("", key).lower()


def _is_within_edits(first: str, second: str, edits: int) -> bool:
    """Return whether that many insertions, deletions, replacements or swaps make two texts equal."""
    if abs(len(first) - len(second)) > edits:
        return False
    while first and first[:1] == second[:1]:
        first, second = first[1:], second[1:]
    if first == second or not edits:
        return first == second
    rests = [(first[1:], second), (first, second[1:]), (first[1:], second[1:])]
    if first[:2] == second[:2][::-1]:
        rests.append((first[2:], second[2:]))
    return any(_is_within_edits(*rest, edits - 1) for rest in rests)
