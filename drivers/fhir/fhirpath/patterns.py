"""Matching of untrusted regular expressions in bounded time and memory."""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from functools import lru_cache
from typing import Final, TypeVar

from drivers.fhir.fhirpath.errors import EvaluationError
from gateway.core.matching.regular_expression import RegularExpression

# Limit (FHIR): Characters of a text times instructions of the regular expression that searches it.
# Beyond: The rule is reported as not checked.
WORK_MAX: Final = 500_000_000
_REPLACE_S_MAX: Final = 1
_ESCAPE: Final = re.compile(r"\\(?:u([0-9a-fA-F]{4})|.)", re.DOTALL)
_Result = TypeVar("_Result")


def has_match(text: str, pattern: str, flags: str = "") -> bool:
    """Return whether the pattern matches anywhere in `text`.

    `flags` may contain i and m. Raises `EvaluationError`.
    """
    return _apply(text, pattern, flags, lambda compiled: compiled.search(text))


def is_full_match(text: str, pattern: str, flags: str = "") -> bool:
    """Return whether the whole text matches the pattern. Raises `EvaluationError`."""
    return _apply(text, pattern, flags, lambda compiled: compiled.fullmatch(text))


def replace_matches(text: str, pattern: str, replacement: str) -> str:
    """Replace each match in `text` with `replacement`, in which `$1` refers to a group.

    An empty pattern replaces nothing. Raises `EvaluationError`.
    """

    def replace(compiled: RegularExpression) -> str:
        deadline_s = time.thread_time() + _REPLACE_S_MAX
        return compiled.replace(
            text, compiled.template(replacement), is_overdue=lambda: time.thread_time() > deadline_s
        )

    return _apply(text, pattern, "", replace) if pattern else text


def _apply(text: str, pattern: str, flags: str, use: Callable[[RegularExpression], _Result]) -> _Result:
    if not set(flags) <= {"i", "m"}:
        raise EvaluationError(f"found the regular expression flags {flags!r}, expected i or m")
    try:
        compiled = _compile(f"(?{flags}){pattern}" if flags else pattern)
        if len(text) * compiled.program_size > WORK_MAX:
            raise EvaluationError("the text is too long for such a large regular expression")
        return use(compiled)
    except ValueError as error:
        raise EvaluationError(str(error)) from None
    except TimeoutError:
        raise EvaluationError(f"replacing the matches takes more than {_REPLACE_S_MAX} s") from None


@lru_cache(maxsize=128)
def _compile(pattern: str) -> RegularExpression:
    """Compile a pattern, translating Java's notation for code points."""
    translated = _ESCAPE.sub(lambda found: rf"\x{{{found[1]}}}" if found[1] else found[0], pattern)
    return RegularExpression(translated, dot_matches_newline=True)
