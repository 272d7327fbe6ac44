"""Decides what the log may say about a command. More people read a log than the audit files.

A text for a tag can be a PIN or a patient's name, and so can an operator's comment. A reason may quote both.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

# What follows the times in `Intervention.describe`. Drivers pass that text on as part of their own reasons.
_COMMENT: Final = re.compile(r"( since \d[\dT:-]+Z(?: until \d[\dT:-]+Z)?): .*", re.DOTALL)


def are_public(values: Iterable[object]) -> bool:
    """Return whether the log may show a command's values, requested or read back. None means no value."""
    return all(value is None or isinstance(value, bool | int | float) for value in values)


def public_reason(reason: str, values: Iterable[object], *, is_understood: bool) -> str | None:
    """Return the part of a command's reason that the log may show, or None.

    A request without a value or an operation is not understood, and its reason may quote any part of it.
    """
    return _COMMENT.sub(r"\1", reason) if is_understood and are_public(values) else None
