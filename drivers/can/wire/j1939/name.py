"""The 64-bit NAME of a node (J1939-81 §4.1). In an address conflict, the lower NAME wins."""

from __future__ import annotations

from typing import Final

import msgspec

FIELDS: Final[dict[str, tuple[int, int]]] = {  # shift, bits
    "identity": (0, 21),
    "manufacturer": (21, 11),
    "ecu_instance": (32, 3),
    "function_instance": (35, 5),
    "function": (40, 8),
    "vehicle_system": (49, 7),
    "vehicle_system_instance": (56, 4),
    "industry_group": (60, 3),
    "arbitrary_address": (63, 1),
}
"""The fields of a NAME, named as in the standard (Identity Number, Manufacturer Code …).

Bit 48 is reserved.
"""

NAME_MAX: Final = (1 << 64) - 1
ARBITRARY_ADDRESS: Final = 1 << 63
"""The NAME bit that allows a node to use an address other than its preferred one."""

FUNCTIONS: Final[dict[str, int]] = {
    "engine": 0,
    "auxiliary-power-unit": 1,
    "electric-propulsion": 2,
    "transmission": 3,
    "battery-monitor": 4,
    "shift-console": 5,
    "power-take-off": 6,
    "steering-axle": 7,
    "drive-axle": 8,
    "brakes": 9,
    "engine-retarder": 12,
    "driveline-retarder": 13,
    "cruise-control": 14,
    "fuel-system": 15,
    "steering": 16,
    "instrument-cluster": 19,
}
"""The most common of the function codes that are the same in every industry group (0 to 127)."""


def compose(**fields: int) -> int:
    """Build a NAME from its fields, which default to 0. Raises ValueError if a field is out of range."""
    name = 0
    for field, value in fields.items():
        shift, bits = FIELDS[field]
        if not 0 <= value < 1 << bits:
            raise ValueError(f"{field} {value}: must be 0 to {(1 << bits) - 1}")
        name |= value << shift
    return name


def field(name: int, which: str) -> int:
    """Return one field of a NAME."""
    shift, bits = FIELDS[which]
    return (name >> shift) & ((1 << bits) - 1)


def text(name: int) -> str:
    """Format a NAME as it is written in a configuration."""
    return f"0x{name:016X}"


class NamePattern(msgspec.Struct, frozen=True):
    """A pattern that matches a node by its complete NAME or by some of its fields."""

    value: int
    mask: int = NAME_MAX
    expected_at: int | None = None  # assumed address until a node claims one

    def matches(self, name: int) -> bool:
        """Return whether a NAME matches.

        An all-zero NAME matches only exactly, so it is not mistaken for an engine.
        """
        return name & self.mask == self.value and (name != 0 or self.mask == NAME_MAX)
