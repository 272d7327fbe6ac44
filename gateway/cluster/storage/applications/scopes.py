"""The OAuth scope of a token (RFC 6749 §3.3), which narrows its application's rights. No I/O.

A scope is a list such as `read:recipes/* read-tags`. Its patterns are percent-encoded, and verbs without a
pattern keep all the patterns that the application has for them.
"""

from __future__ import annotations

from typing import Final
from urllib.parse import unquote

from gateway.cluster.storage.applications.rights import VERBS, InvalidRightError, Rights

# Limit (Storage platform): Characters in the `scope` of a token request.
# Beyond: The request is rejected with `invalid_scope`.
SCOPE_CHARACTERS_MAX: Final = 1000  # the token must fit in `TOKEN_CHARACTERS_MAX`
_EXPECTED: Final = "expected VERB or VERB:PATTERN, such as read:recipes/*"


class InvalidScopeError(Exception):
    """A scope is malformed, or asks for more than the application may do."""


def rights_of(scope: str) -> list[str]:
    """Return the rights that a scope names, in the format of `--may`. Raises `InvalidScopeError`."""
    return [f"{verb} {pattern or '*'}" for _, verb, pattern in _parse(scope)]


def check_scope(scope: str, granted: Rights) -> None:
    """Raise `InvalidScopeError` unless an application with these rights may have this scope."""
    for item, verb, pattern in _parse(scope):
        # A pattern matches the text of another only if it matches all its names: only a `*` matches a `*`.
        if not (granted.may(verb, pattern) if pattern else granted.may_any(verb)):
            raise InvalidScopeError(
                f"scope: found {item!r:.100}, but this application may not {verb} "
                f"{pattern or 'anything':.100}: see `gateway app list`"
            )


def _parse(scope: str) -> list[tuple[str, str, str]]:
    """Return each verb with the item that names it, and its pattern or an empty string."""
    if len(scope) > SCOPE_CHARACTERS_MAX:
        raise InvalidScopeError(
            f"scope: found {len(scope)} characters, expected at most {SCOPE_CHARACTERS_MAX}"
        )
    if not scope.split():
        raise InvalidScopeError(f"scope: found only spaces, {_EXPECTED}")
    if wrong := next((one for one in scope if not " " <= one <= "~" or one in '"\\'), ""):
        raise InvalidScopeError(
            f"scope: found the character U+{ord(wrong):04X}, expected it percent-encoded as UTF-8"
        )
    parsed = []
    for item in scope.split():
        verbs, colon, encoded = item.partition(":")
        if not VERBS.keys() >= set(verbs.split(",")) or (colon and not encoded):
            raise InvalidScopeError(
                f"scope: found {item!r:.100}, {_EXPECTED}; the verbs are {', '.join(VERBS)}"
            )
        try:
            pattern = unquote(encoded, errors="strict")
            Rights([f"{verbs} {pattern or '*'}"])
        except (UnicodeDecodeError, InvalidRightError) as error:
            raise InvalidScopeError(f"scope: {item!r:.100} has an invalid pattern: {error}") from None
        if pattern != pattern.strip():  # `Rights` would drop them, and allow other names
            raise InvalidScopeError(f"scope: found {item!r:.100}, expected a pattern without outer spaces")
        parsed += [(item, verb, pattern) for verb in verbs.split(",")]
    return parsed
