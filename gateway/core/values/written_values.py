"""Decides whether a device has a value, and defines the port that takes recent writes into account."""

from __future__ import annotations

import math
from typing import Final, Protocol, runtime_checkable

from gateway.core.encoding.float32 import as_singles, shortest_singles
from gateway.core.point import Value

_SCALING_ERROR: Final = 1e-14  # relative error of a few operations on 64-bit floats
_SINGLE_ERROR: Final = 1e-6  # relative error of a 32-bit float that is printed with seven digits
_SINGLE_INTEGER_MAX: Final = 2**24  # no float type rounds the integers up to this


def is_same_value(actual: Value, encoded: Value, *, is_exact: bool = True, tolerance: float = 0.0) -> bool:
    """Return whether a reading shows a value. `encoded` is that value after the driver's rounding.

    Integers must be equal, and no deadband applies. Without `is_exact`, the encoding is unknown, and a float
    may differ as much as one of 32 bits does. `tolerance` is an absolute one for floats.
    """
    if actual == encoded:
        return True
    if isinstance(actual, dict) and isinstance(encoded, dict) and actual.keys() == encoded.keys():
        actual, encoded = [actual[key] for key in encoded], list(encoded.values())
    if isinstance(actual, list) and isinstance(encoded, list):
        return len(actual) == len(encoded) and all(
            is_same_value(*pair, is_exact=is_exact, tolerance=tolerance)
            for pair in zip(actual, encoded, strict=True)
        )
    if not isinstance(actual, float) or not isinstance(encoded, int | float):
        return False
    if actual.is_integer() and encoded % 1 == 0 and abs(encoded) <= _SINGLE_INTEGER_MAX:
        is_exact = True
    if math.isclose(
        actual, encoded, rel_tol=_SCALING_ERROR if is_exact else _SINGLE_ERROR, abs_tol=tolerance
    ):
        return True
    single = as_singles([actual])  # 21.1 and 21.100000381469727 are two notations of the same 32 bits
    return not actual.is_integer() and {actual, encoded} == {*single, *shortest_singles(single)}


class WrittenValues(Protocol):
    """The values of devices, given the commands from all sources. Values are in the tag's unit."""

    def device_has(self, device: str, tag: str, value: Value) -> bool | None:
        """Return whether the device has `value`, as the driver would encode it, or None if that is unknown.

        It is unknown while `is_outdated`, and while the reading is bad, stale or substituted.
        """
        ...

    def is_outdated(self, device: str, tag: str) -> bool:
        """Return whether the tag's reading may be from before its last write, so that it decides nothing.

        This starts when the write is passed to the driver. It ends when the device shows or rejects the
        write, or when `within` has ended and the tag has been read again.
        """
        ...

    def pending_value(self, device: str, tag: str) -> Value:
        """Return the encoded value of the last write if it was confirmed and `is_outdated`, else None."""
        ...

    async def wait_shown(self, device: str, tag: str, *, command_id: str = "") -> bool:
        """Wait until the device shows the last completed write or `within` ends; return whether it does.

        The result is false if a later write replaces it, and true for a tag that was never written. With
        `command_id`, it is false unless that command was the last write.
        """
        ...


@runtime_checkable
class UsesWrittenValues(Protocol):
    """A server that bases responses or writes on the current values of writable tags."""

    def use_written_values(self, written: WrittenValues) -> None:
        """Set the port. Called once, before `run`."""
        ...
