"""The result of comparing a snapshot with a baseline."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

_NAMED_MAX: Final = 3


class Finding(NamedTuple):
    """A regression after a change, or a check whose result is still pending."""

    subjects: tuple[str, ...]  # such as "device meter" or "uplink cloud"
    text: str
    is_early: bool = False  # the gateway is not healthy yet, but it is too early to report a problem


def subject_of(component_id: str) -> str:
    """Return "link plc" for `link/plc`."""
    return component_id.replace("/", " ", 1)


def first_few(names: Sequence[str]) -> str:
    """Return the first few names and the count of the rest, as text."""
    more = len(names) - _NAMED_MAX
    return ", ".join(names[:_NAMED_MAX]) + (f" and {more:,} more" if more > 0 else "")
