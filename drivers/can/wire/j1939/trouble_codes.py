"""Parses and encodes DM1 and DM2 fault reports: lamps and diagnostic trouble codes (J1939-73 §5.7)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, Literal

import msgspec

SpnVersion = Literal[1, 2, 3, 4]
"""The SPN conversion method.

Newer devices use version 4 and indicate it; for versions 1 to 3, only the manual tells which applies.
"""

SPN_MAX: Final = (1 << 19) - 1
NOT_AVAILABLE: Final = 0xFFFF_FFFF
COUNT_UNKNOWN: Final = 127

LAMPS: Final[dict[str, int]] = {"malfunction": 6, "red_stop": 4, "amber_warning": 2, "protect": 0}
"""The position of each lamp's two-bit field."""

FAILURE_MODES: Final[tuple[str, ...]] = (
    "above normal, most severe",
    "below normal, most severe",
    "erratic or incorrect",
    "voltage too high",
    "voltage too low",
    "current too low or circuit open",
    "current too high or grounded",
    "mechanical system does not respond",
    "abnormal frequency or pulse width",
    "abnormal update rate",
    "abnormal rate of change",
    "cause not known",
    "device or component is bad",
    "out of calibration",
    "special instructions",
    "above normal, least severe",
    "above normal, moderately severe",
    "below normal, least severe",
    "below normal, moderately severe",
    "network data in error",
    "drifted high",
    "drifted low",
)
"""A short description of each failure mode, indexed by FMI."""
CONDITION_EXISTS: Final = 31


class TroubleCode(msgspec.Struct, frozen=True, order=True):
    """A diagnostic trouble code. `is_old` is set if its SPN uses conversion version 1 to 3."""

    spn: int
    fmi: int
    count: int | None = None  # occurrence count; None if the node does not count
    is_old: bool = False

    @property
    def key(self) -> tuple[int, int]:
        """The (SPN, FMI) pair that identifies a fault within a node."""
        return self.spn, self.fmi


class FaultReport(msgspec.Struct, frozen=True):
    """A DM1 or DM2 message. Each lamp is off, on, slow flash or fast flash, or None if not available."""

    lamps: dict[str, str | None]
    codes: tuple[TroubleCode, ...]


def failure_mode(fmi: int) -> str:
    """Return the description of an FMI."""
    if fmi == CONDITION_EXISTS:
        return "condition exists"
    return FAILURE_MODES[fmi] if fmi < len(FAILURE_MODES) else "reserved"


def parse(data: bytes, *, old_version: SpnVersion = 3) -> FaultReport | None:
    """Parse a DM1 or DM2 message, or return None if it is too short.

    `old_version` is the SPN conversion for codes that are not version 4. All-zero and all-one codes mean "no
    fault".
    """
    if len(data) < 6:
        return None
    codes: dict[tuple[int, int], TroubleCode] = {}
    for offset in range(2, len(data) - 3, 4):
        code = _code(data[offset : offset + 4], old_version)
        if code is not None:
            codes.setdefault(code.key, code)
    lamps = {name: _lamp(data[0] >> shift & 3, data[1] >> shift & 3) for name, shift in LAMPS.items()}
    return FaultReport(lamps, tuple(sorted(codes.values())))


def encode(codes: Sequence[TroubleCode], *, lamps: dict[str, str] | None = None) -> bytes:
    """Encode a DM1 or DM2 message with version 4 SPNs. Lamps that are not in `lamps` are off."""
    state, flash = 0, 0xFF
    for name, lamp_state in (lamps or {}).items():
        shift = LAMPS[name]
        state |= (lamp_state != "off") << shift
        if lamp_state in _FLASHES:
            flash = flash & ~(3 << shift) | _FLASHES.index(lamp_state) << shift
    data = bytearray((state, flash))
    for code in codes:
        count = COUNT_UNKNOWN if code.count is None else min(code.count, COUNT_UNKNOWN - 1)
        data += (code.spn & 0xFFFF).to_bytes(2, "little")
        data += bytes((code.spn >> 16 << 5 | code.fmi, count))
    if not codes:
        data += bytes(4)
    return bytes(data).ljust(8, b"\xff")


_FLASHES: Final = ("slow flash", "fast flash")


def _lamp(state: int, flash: int) -> str | None:
    if state > 1:
        return None
    return _FLASHES[flash] if state and flash < len(_FLASHES) else "on" if state else "off"


def _code(data: bytes, old_version: SpnVersion) -> TroubleCode | None:
    number = int.from_bytes(data, "little")
    if number in (0, NOT_AVAILABLE):
        return None
    first, second, third, fourth = data
    is_old = fourth >= 0x80
    if not is_old or old_version >= 3:
        spn = first | second << 8 | third >> 5 << 16
    elif old_version == 1:
        spn = first << 11 | second << 3 | third >> 5
    else:
        spn = second << 11 | first << 3 | third >> 5
    fmi, count = third & 0x1F, fourth & 0x7F
    if spn == 0 and fmi == 0:
        return None
    return TroubleCode(spn, fmi, None if count == COUNT_UNKNOWN else count, is_old)
