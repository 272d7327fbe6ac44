"""The send mode of a change: the writer waits for another site, it is sent later, or it is never sent.

A rule sets the mode for all its keys, or selects it by the value of a label.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Final, Protocol

WAIT: Final = "wait"
LATER: Final = "later"
NEVER: Final = "never"


class SendBy(Protocol):
    """The configured label name and the label values that select each send mode."""

    @property
    def label(self) -> str: ...
    @property
    def wait(self) -> Sequence[str]: ...
    @property
    def later(self) -> Sequence[str]: ...
    @property
    def never(self) -> Sequence[str]: ...


def choose(labels: Mapping[str, object], by: SendBy, *, otherwise: str) -> str:
    """Return `WAIT`, `LATER` or `NEVER` for a key's labels, or `otherwise` if no label value matches."""
    if by.label not in labels:
        return otherwise
    value = labels[by.label]
    choices = {NEVER: by.never, WAIT: by.wait, LATER: by.later}  # strictest first, as 1 and 1.0 both match
    return next((choice for choice, texts in choices.items() if _is_among(value, texts)), otherwise)


def _is_among(value: object, texts: Sequence[str]) -> bool:
    """Return whether `value` is one of `texts`. Numbers are compared by value, as in queries."""
    if isinstance(value, bool):
        return str(value).lower() in texts
    return str(value) in texts or (isinstance(value, int | float) and value in map(_number, texts))


@lru_cache(maxsize=1024)
def _number(text: str) -> float | None:
    for parse in (int, float):  # a float would round a large integer
        with suppress(ValueError):
            return parse(text)
    return None
