"""Result types of `gateway validate`. The drivers implement the rules of their standards."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple, TypeAlias

import msgspec


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """A violation of a rule, or something that is probably unintended."""

    line: int  # line, segment or frame, counted from 1; 0: the file as a whole
    place: str = ""  # location in the standard's notation: PID-7, MSH-9.2
    # machine-readable path of the element or its nearest existing parent; empty if `place` is that path
    node: str = ""
    found: str
    expected: str
    is_warning: bool = False  # the standard allows it, so it is not an error
    rule: str = ""  # its name in the standard, if it has one: dom-6
    not_checked: bool = False  # could not be checked, for the reason in `expected`; also counts as a warning


class Verdict(msgspec.Struct, frozen=True, kw_only=True):
    """The validation result for one file."""

    findings: tuple[Finding, ...] = ()  # in their order in the file
    summary: str  # short description of the file: `ADT^A01, version 2.5, 7 segments`
    unchecked_profiles: tuple[str, ...] = ()  # the file declares them, but they could not be applied


Validate: TypeAlias = Callable[[bytes], Verdict]
"""A function that validates a file's content. It never raises, and its findings may quote the content."""


class CustomValidator(NamedTuple):
    """A validator that applies user-supplied definitions in addition to the standard's."""

    validate: Validate
    problems: Sequence[str] = ()  # definitions that cannot be used, and why
