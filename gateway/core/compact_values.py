"""Values that are kept for long and seldom read, in a quarter of their room."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from functools import lru_cache
from typing import Any, Final

from gateway.core.point import Value

FEWEST: Final = 16  # values: the view of their bytes takes as much as ten of them


def compact(values: Sequence[Value]) -> Sequence[Value]:
    """The same values. Floats take 8 bytes each instead of 32; others stay as they are.

    Two who ask for the same values one after the other share the answer.
    """
    if len(values) < FEWEST or set(map(type, values)) != {float}:
        return values
    floats: Sequence[Any] = values
    return _shared(array("d", floats).tobytes())


@lru_cache(maxsize=1)
def _shared(floats: bytes) -> Sequence[float]:
    return memoryview(floats).cast("d")
