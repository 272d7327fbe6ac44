"""Limits on the time and memory that evaluation may use. Exceeding one raises `LimitError`."""

from __future__ import annotations

import time
from collections.abc import Sized
from decimal import Decimal
from typing import Any, Final

from drivers.fhir.fhirpath.errors import LimitError

# Limit (FHIR): CPU time for the FHIRPath expressions and QuestionnaireResponse checks of one document.
# Beyond: The remaining expensive ones are reported as not checked.
CPU_S_MAX: Final = 5
# Limit (FHIR): Items in one FHIRPath collection.
# Beyond: The rule is reported as not checked.
ITEMS_MAX: Final = 500_000
# Limit (FHIR): Characters in a string that FHIRPath builds.
# Beyond: The rule is reported as not checked.
CHARACTERS_MAX: Final = 16_000_000
# Limit (FHIR): Digits before or after the decimal point of a number in FHIRPath arithmetic.
# Beyond: The rule is reported as not checked.
DIGITS_MAX: Final = 1000
_BITS_MAX: Final = (10**DIGITS_MAX).bit_length()
TICKS_PER_READING: Final = 128  # reading the CPU clock is a system call


class Timer:
    """Adds up the CPU time of evaluations.

    The clock is read only once per `TICKS_PER_READING` units of work, so short evaluations are free.
    """

    __slots__ = ("_last_s", "_ticks", "_used_s")

    def __init__(self) -> None:
        self._used_s = 0.0
        self._ticks = 0
        self._last_s: float | None = None

    def start(self) -> None:
        """Begin an evaluation. The time since the previous one is not counted."""
        self._ticks = 0
        self._last_s = None

    def tick(self, work: int = TICKS_PER_READING) -> None:
        """Count units of work; the default forces a reading of the clock. Raises `LimitError`."""
        self._ticks += work
        if self._ticks < TICKS_PER_READING:
            return
        self._ticks = 0
        now_s = time.thread_time()
        if self._last_s is not None:
            self._used_s += now_s - self._last_s
        self._last_s = now_s
        if self._used_s > CPU_S_MAX:
            raise LimitError(f"the expressions of this document need more than {CPU_S_MAX} s of CPU time")


def check_items(items: Sized) -> None:
    """Check the size of a collection that is being built."""
    if len(items) > ITEMS_MAX:
        raise LimitError(f"a collection has more than {ITEMS_MAX} items")


def check_length(characters: int) -> None:
    """Check the length of a string before it is built."""
    if characters > CHARACTERS_MAX:
        raise LimitError(f"a string has more than {CHARACTERS_MAX} characters")


def is_too_long(value: Any) -> bool:
    """Return whether a value is a number with so many digits that exact arithmetic would be slow."""
    if isinstance(value, Decimal):
        exponent = value.as_tuple().exponent
        return value.adjusted() >= DIGITS_MAX or not isinstance(exponent, int) or exponent < -DIGITS_MAX
    return isinstance(value, int) and value.bit_length() > _BITS_MAX


def check_digits(*values: Any) -> None:
    """Check the operands or the result of a calculation."""
    if any(map(is_too_long, values)):
        raise LimitError(f"a number has more than {DIGITS_MAX} digits")
