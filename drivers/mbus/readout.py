"""Joins the telegrams of one meter into values, and derives the tags that read them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any, Final

from drivers.mbus.wire.codes import NAME, kind_and_unit
from drivers.mbus.wire.telegram import FAILED, Record, Telegram
from gateway.kit.driver import quality

STATUS, ERROR_FLAGS, SERIAL_NUMBER = "status", "error-flags", "serial-number"
_ABOUT_METER: Final = (STATUS, ERROR_FLAGS, SERIAL_NUMBER)  # names that start so hold during an error
_CURRENT_FLAGS: Final = re.compile(rf"{ERROR_FLAGS}(-max|-min|-error)?(-tariff-\d+)?(-subunit-\d+)?")
_AMBIGUOUS: Final = quality.BAD | quality.DISAGREE
_POWER_LOW: Final = 0x04
_ERRORS: Final = {0x08: "a permanent error", 0x10: "a temporary error"}  # bits of the status byte
_APPLICATION_STATES: Final = ("", "that it is busy", "an application error", "an abnormal condition")
_RECENT_S: Final = 60
_REGISTERS: Final = {
    "energy": ("energy", "energy-gj", "energy-mcal"),
    "volume": ("volume", "volume-ft3", "volume-gal"),
}
# By device type: its name, the registers that are billed, and the medium of the key `meter`.
_MEDIA: Final = {
    0x01: ("oil", "", ""),
    0x02: ("electricity", "energy", "energy"),
    0x03: ("gas", "volume", "gas"),
    0x04: ("heat", "energy", "heat"),
    0x05: ("steam", "energy", "heat"),
    0x06: ("hot water", "volume", "hot-water"),
    0x07: ("water", "volume", "water"),
    0x08: ("heat cost allocator", "", ""),
    0x09: ("compressed air", "volume", "other"),
    0x0A: ("cooling", "energy", "cooling"),
    0x0B: ("cooling", "energy", "cooling"),
    0x0C: ("heat", "energy", "heat"),
    0x0D: ("heat and cooling", "energy", "heat"),
    0x15: ("hot water", "volume", "hot-water"),
    0x16: ("cold water", "volume", "water"),
    0x17: ("hot and cold water", "volume", "water"),
    0x1B: ("room sensor", "", ""),
    0x28: ("waste water", "volume", "other"),
}
_HEAT_AND_COOLING: Final = 0x0D


class Readout:
    """The records of a meter by name. `gap` says why its later telegrams are missing, if they are."""

    def __init__(self, telegrams: Sequence[Telegram], gap: str = "") -> None:
        self.header: Final = telegrams[0]
        self.gap: Final = gap
        self.medium: Final = _MEDIA.get(self.header.medium, (f"device type {self.header.medium:02X}h",))[0]
        self.records: Final[dict[str, Record]] = {}
        status = 0
        for telegram in telegrams:
            status |= telegram.status
            # A counter may advance between two telegrams, and later ones hold older data.
            for name, record in _by_name(telegram.records).items():
                self.records.setdefault(name, record)
        self.records[STATUS] = Record(STATUS, status)
        self.records[SERIAL_NUMBER] = Record(SERIAL_NUMBER, self.header.number)
        errors = [_APPLICATION_STATES[status & 3], *[text for bit, text in _ERRORS.items() if status & bit]]
        for record in map(self.record, filter(_CURRENT_FLAGS.fullmatch, self.records)):
            if record.quality == _AMBIGUOUS:
                errors.append("several sets of error flags that differ")
            elif isinstance(record.value, int) and record.value:
                errors.append(f"the error flags {record.value:X}h")
        self.error: Final = f"the meter reports {' and '.join(filter(None, errors))}" if any(errors) else ""
        self.warning: Final = "the meter reports low power: check its battery" if status & _POWER_LOW else ""

    def record(self, name: str) -> Record:
        """Return a record as the meter sent it, or why there is none."""
        if name in self.records:
            return self.records[name]
        if self.gap:
            return Record(name, None, quality.BAD | quality.COMM_LOST, self.gap)
        return Record(name, None, quality.BAD | quality.NO_SUCH_ADDRESS, "the meter sends no such record")

    def value(self, name: str, *, ignore_errors: bool = False) -> Record:
        """Return a record, which is uncertain while the meter reports an error."""
        record = self.record(name)
        if not self.error or ignore_errors or name.startswith(_ABOUT_METER) or quality.is_bad(record.quality):
            return record
        return record._replace(quality=quality.UNCERTAIN | quality.DEVICE_FAILURE, reason=self.error)

    def age_ns(self) -> int:
        """Return how long ago the values were measured, as a radio converter states it, or 0 if recently."""
        age_s = self.record("actuality-duration").value
        return int(age_s) * 10**9 if isinstance(age_s, float) and _RECENT_S < age_s < 10**9 else 0

    def standard_names(self) -> list[str]:
        """Return the names of the records that have exactly one known meaning."""
        return [
            name
            for name, record in self.records.items()
            if record.quality != _AMBIGUOUS
            and not name.startswith("code-")
            and "vendor" not in name.split("-")
        ]

    def tags(self, names: Iterable[str]) -> dict[str, dict[str, Any]]:
        """Return the keys of the tags that read these records. The billed registers get `meter`."""
        tags: dict[str, dict[str, Any]] = {}
        flows: dict[tuple[str, str], list[str]] = {}
        for name in names:
            unit = kind_and_unit(name)[1]
            tags[name] = {"at": name, "unit": unit} if unit else {"at": name}
            if flow := self._flow(name):
                flows.setdefault(flow, []).append(name)
        for (medium, direction), registers in flows.items():
            # Without a total, the tariffs are meters of their own, which add up.
            total = min([name for name in registers if "tariff" not in name], key=len, default=None)
            for name in registers:
                key = tags[name]["meter"] = {"medium": medium}
                key |= {"direction": direction} if direction else {}
                key |= {"overlaps": total} if total and total != name else {}
        return tags

    def _flow(self, name: str) -> tuple[str, str] | None:
        """Return the medium and direction that a record counts now, if it is billed."""
        _, billed, medium = _MEDIA.get(self.header.medium, ("", "", ""))
        parts = NAME.fullmatch(name)
        if parts is None or parts["quantity"] not in _REGISTERS.get(billed, ()):
            return None
        # A subunit is another meter on a pulse input, or reactive energy.
        if any(parts.group("vendor", "function", "subunit", "storage", "text")):
            return None
        if parts["qualifiers"] not in {"", "-forward", "-backward"}:
            return None
        is_backward = parts["qualifiers"] == "-backward"
        # These are the two ways in which OMS volume 2, annex B, gives the cooling register of a heat meter.
        if medium == "heat" and (
            is_backward or (self.header.medium, parts["tariff"]) == (_HEAT_AND_COOLING, "1")
        ):
            return "cooling", ""
        return medium, "export" if is_backward else ""


def _by_name(records: Iterable[Record]) -> dict[str, Record]:
    """Index the records of one telegram. Only their position could tell two of one name apart."""
    indexed: dict[str, Record] = {}
    for record in sorted(records, key=lambda record: record.quality == FAILED):
        other = indexed.setdefault(record.name, record)
        if other != record and record.quality != FAILED:  # a value in the error state is a further one
            reason = "the meter sends different values with this meaning"
            indexed[record.name] = Record(record.name, None, _AMBIGUOUS, reason)
    return indexed
