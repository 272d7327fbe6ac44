"""Scaling by a power of ten that is read from the device."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.core.values.scale import Scale, ScaleTable

POWER_MAX: Final = 10  # SunSpec Information Model Specification, sunssf: -10 to 10


class ScalePower(msgspec.Struct, frozen=True):
    """Engineering value = raw * 10 ** n, with n in a register of the device: a SunSpec scale factor."""

    register: int  # protocol address of the exponent, in the same table as the value

    @property
    def is_integral(self) -> bool:
        """Always false, because the exponent is unknown until it is read."""
        return False


AnyScale = Scale | ScaleTable | ScalePower

_TENS: Final = tuple(10**power for power in range(POWER_MAX + 1))


def by_power(raw: float, power: int) -> float:
    """Return raw * 10 ** power, correctly rounded for integer raw values; 0.0 if `power` is out of range."""
    if not -POWER_MAX <= power <= POWER_MAX:
        return 0.0
    return raw / _TENS[-power] if power < 0 else float(raw * _TENS[power])
