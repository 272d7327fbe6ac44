"""Matching of untrusted regular expressions in bounded time."""

from __future__ import annotations

import math
import re
from functools import lru_cache
from typing import Final

from pydantic_core import SchemaError, SchemaValidator, core_schema

from drivers.fhir.fhirpath.errors import EvaluationError, UndecidableError

STEPS_MAX: Final = 100_000_000
"""Maximum steps that Python's regex engine may need to replace matches: about one second."""
_ESCAPE: Final = re.compile(r"\\(.)", re.DOTALL)
# ASCII-only character classes, as in Java and JavaScript
_CLASSES: Final = {"d": "[0-9]", "D": "[^0-9]", "w": "[0-9A-Za-z_]", "W": "[^0-9A-Za-z_]",
                   "s": r"[ \t\n\x0B\f\r]", "S": r"[^ \t\n\x0B\f\r]"}  # fmt: skip
_ONE_CHARACTER: Final = re.compile(r"\\.|\[\^?\]?(?:\\.|[^\]\\])*\]", re.DOTALL)
_REPETITION: Final = re.compile(r"\)?(?:[*+?]|\{\d+(?:,\d*)?\})[?+]?")


def has_match(text: str, pattern: str, flags: str = "") -> bool:
    """Return whether the pattern matches anywhere in `text`.

    `flags` may contain i and m. Raises `EvaluationError`.
    """
    return _searcher(pattern, flags).isinstance_python(text)


def is_full_match(text: str, pattern: str, flags: str = "") -> bool:
    """Return whether the whole text matches the pattern. Raises `EvaluationError`."""
    return _searcher(rf"^(?:{pattern})$", flags).isinstance_python(text)


def replace_matches(text: str, pattern: str, replacement: str) -> str:
    """Replace each match in `text` with `replacement`, in which `$1` refers to a group.

    Raises `EvaluationError`, or `UndecidableError` for a pattern that could take too long.
    """
    _searcher(pattern)
    if _steps(pattern, len(text)) > STEPS_MAX:
        raise UndecidableError("found a pattern that could backtrack excessively, expected fewer repetitions")
    groups = re.sub(r"\$(?:(\d+)|\{(\w+)\})", r"\\g<\1\2>", replacement.replace("\\", r"\\"))
    try:
        return re.sub(_with_classes(pattern), groups, text, flags=re.DOTALL)
    except (re.error, IndexError) as error:
        raise EvaluationError(f"invalid regular expression: {error}") from None


def _steps(pattern: str, length: int) -> float:
    """Estimate the worst-case number of steps that a backtracking engine needs for this pattern."""
    simple = _ONE_CHARACTER.sub("x", pattern).replace("(?:", "(")
    repetitions = _REPETITION.findall(simple)
    of_groups = any(repetition.startswith(")") for repetition in repetitions)
    if of_groups and (len(repetitions) > 1 or "|" in simple):
        return math.inf  # (a+)+, (a|a)*: the number of paths doubles with each character
    return float(max(length, 2)) ** min(len(repetitions) + 1, 100)


def _with_classes(pattern: str) -> str:
    return _ESCAPE.sub(lambda found: _CLASSES.get(found[1], found[0]), pattern)


@lru_cache(maxsize=512)
def _searcher(pattern: str, flags: str = "") -> SchemaValidator:
    """Compile a pattern with Rust's regex crate, whose matching time is linear in the length of the text."""
    if not set(flags) <= {"i", "m"}:
        raise EvaluationError(f"found the regular expression flags {flags!r}, expected i or m")
    schema = core_schema.str_schema(pattern=f"(?s{flags}){_with_classes(pattern)}", regex_engine="rust-regex")
    try:
        return SchemaValidator(schema)
    except SchemaError as error:
        reason = str(error).strip().splitlines()[-1]
        raise EvaluationError(f"invalid regular expression: {reason}") from None
