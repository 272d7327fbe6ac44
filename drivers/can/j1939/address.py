"""J1939-specific forms of `at`: `spn:100`, `dm1` for faults, and `vin` and other identification.

Database signals and bit fields (`pgn:61444:24|16@1+`) use the common syntax in `signals/address.py`. Unlike
signal addresses, the forms here contain no dot, because databases may also have a message named DM1.
"""

from __future__ import annotations

import re
from typing import Final, Literal, TypeAlias, get_args

import msgspec

from drivers.can.wire.j1939.trouble_codes import SPN_MAX
from gateway.config.parsing.scalars import format_value
from gateway.config.values import fault
from gateway.core.point import ValueType

FMI_MAX: Final = 31

FaultMessage = Literal["dm1", "dm2"]
FaultPart = Literal[
    "list", "change", "count", "lamps", "malfunction", "red_stop", "amber_warning", "protect", "fault"
]
IdentityPart = Literal["vin", "make", "model", "serial", "unit", "software", "name", "address"]

_SPN: Final = re.compile(r"spn:([0-9]{1,6})", re.IGNORECASE)
_FAULT: Final = re.compile(r"(dm[12]):([0-9]{1,6})/([0-9]{1,2})")
_FAULT_PARTS: Final = tuple(part for part in get_args(FaultPart) if part not in ("list", "fault"))
_IDENTITY: Final[dict[str, IdentityPart]] = {
    "vin": "vin",
    "software": "software",
    "component:make": "make",
    "component:model": "model",
    "component:serial": "serial",
    "component:unit": "unit",
    "node:name": "name",
    "node:address": "address",
}


class ParameterAddress(msgspec.Struct, frozen=True):
    """A parameter addressed by its SPN (`spn:100`), defined in the database or the table of common
    parameters.
    """

    spn: int

    def value_type(self) -> ValueType:
        """Return the type of the values at this address."""
        return ValueType.FLOAT

    def __str__(self) -> str:
        return f"spn:{self.spn}"


class FaultAddress(msgspec.Struct, frozen=True):
    """The address of the faults that a device reports: `dm1` (active) or `dm2` (previously active)."""

    message: FaultMessage
    part: FaultPart = "list"
    spn: int = 0  # used only if `part` is `fault`
    fmi: int = 0

    def value_type(self) -> ValueType:
        """Return the type of the values at this address."""
        if self.part in ("list", "change", "lamps"):
            return ValueType.STRUCTURE
        return ValueType.INT if self.part == "count" else ValueType.BOOL

    def __str__(self) -> str:
        if self.part == "list":
            return self.message
        return (
            f"{self.message}:{self.spn}/{self.fmi}" if self.part == "fault" else f"{self.message}:{self.part}"
        )


class ClearAddress(msgspec.Struct, frozen=True):
    """An address that clears faults when true is written: `dm11` (active) or `dm3` (previously active)."""

    message: Literal["dm3", "dm11"]

    def value_type(self) -> ValueType:
        """Return the type of the values at this address."""
        return ValueType.BOOL

    def __str__(self) -> str:
        return self.message


class IdentityAddress(msgspec.Struct, frozen=True):
    """The address of a device's identification: `vin`, `component:serial`, `software`, `node:name` …"""

    part: IdentityPart

    def value_type(self) -> ValueType:
        """Return the type of the values at this address."""
        return ValueType.INT if self.part == "address" else ValueType.STRING

    def __str__(self) -> str:
        return next(text for text, part in _IDENTITY.items() if part == self.part)


Address: TypeAlias = ParameterAddress | FaultAddress | ClearAddress | IdentityAddress


def parse(text: str) -> Address | None:
    """Parse a J1939 address, or return None if the text is not one. Raises an error if it is malformed."""
    lower = "".join(text.lower().split())
    if lower.startswith("spn:"):
        return _parameter(text, lower)
    if lower in _IDENTITY:
        return IdentityAddress(_IDENTITY[lower])
    if lower in ("dm3", "dm11"):
        return ClearAddress("dm3" if lower == "dm3" else "dm11")
    if re.match(r"dm[12](:|$)", lower):  # DM1.MilStatus is a signal of a database
        return _faults(text, lower)
    return None


def _parameter(text: str, lower: str) -> ParameterAddress:
    matched = _SPN.fullmatch(lower)
    if matched is None or int(matched[1]) > SPN_MAX:
        raise fault(
            format_value(text), f"spn: followed by a parameter number up to {SPN_MAX}, such as spn:100"
        )
    return ParameterAddress(int(matched[1]))


def _faults(text: str, lower: str) -> FaultAddress:
    message: FaultMessage = "dm1" if lower.startswith("dm1") else "dm2"
    if lower == message:
        return FaultAddress(message)
    matched = _FAULT.fullmatch(lower)
    if matched is not None and int(matched[2]) <= SPN_MAX and int(matched[3]) <= FMI_MAX:
        return FaultAddress(message, "fault", int(matched[2]), int(matched[3]))
    for part in _FAULT_PARTS:
        if lower == f"{message}:{part}":
            return FaultAddress(message, part)
    parts = ", ".join(f"{message}:{part}" for part in _FAULT_PARTS)
    raise fault(format_value(text), f"{message} for all faults, {message}:SPN/FMI for one, or {parts}")
