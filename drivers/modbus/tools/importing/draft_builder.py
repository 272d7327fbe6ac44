"""The draft builder that all importers use.

It makes names valid and unique, and validates each tag with the driver's model.

A tag that the driver would reject is skipped with a remark, so the result of an import is always valid.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Container, Mapping
from pathlib import PurePath
from typing import Any, Final

from drivers.modbus.address import Address
from drivers.modbus.tag import ModbusTag
from drivers.modbus.wire.pdu import ADDRESS_COUNT, Table
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.faults import validate
from gateway.config.parsing.tree import FilePosition
from gateway.config.parsing.tree import Mapping as Tree
from gateway.config.values import duration_text, is_name
from gateway.core.errors import ConfigError
from gateway.core.values.unit_spellings import respelled

TABLES: Final = {
    "coil": Table.COILS,
    "discrete": Table.DISCRETE_INPUTS,
    "input": Table.INPUT_REGISTERS,
    "holding": Table.HOLDING_REGISTERS,
}
NAME_LENGTH_MAX: Final = 64
_NORMAL_SCAN_NS: Final = 10**9
_LETTERS: Final = {"ß": "ss", "ø": "o", "æ": "ae", "œ": "oe", "ł": "l", "đ": "d", "°": "", "%": "percent"}
_REPEATED: Final = ("repeat",)  # keys that are not part of the model: they expand one tag into several


class DraftBuilder:
    """Collects the results of one import into a `Draft`."""

    def __init__(self, source_kind: str, file: str) -> None:
        self.draft = Draft(f"{source_kind} {PurePath(file).name}")
        self._remarked: set[tuple[str, str]] = set()
        self._guessed: dict[FilePosition, dict[str, None]] = {}  # ordered sets, by row or entry

    def remark(self, position: FilePosition, text: str) -> None:
        """Add a remark about something that was not imported, or was changed on import."""
        self.draft.remarks.append(Remark(position, text))

    def remark_once(self, position: FilePosition, text: str, *, about: str = "") -> None:
        """Add a remark only at its first occurrence in a file.

        `about` identifies duplicates whose texts differ.
        """
        if (position.file, about or text) not in self._remarked:
            self._remarked.add((position.file, about or text))
            self.remark(position, text)

    def guess(self, position: FilePosition, kind: str, text: str) -> None:
        """Report a guess about one row or entry. `kind` is a noun: type, scale, address …"""
        self.mark_guessed(position, kind)
        self.remark(position, text)

    def guess_for_all(self, position: FilePosition, kind: str, text: str, *, about: str = "") -> None:
        """Report a guess that applies to many rows: add one remark and mark each of their tags."""
        self.mark_guessed(position, kind)
        self.remark_once(position, text, about=about)

    def mark_guessed(self, position: FilePosition, kind: str) -> None:
        """Mark the tags subsequently created at `position` as guessed. The caller adds the remark."""
        self._guessed.setdefault(position, {})[kind] = None

    def unknown_keys(self, node: Tree, known_keys: Container[str], context: str) -> None:
        """Add a remark for each key that the importer does not support."""
        for key, position in node.places.items():
            if key not in known_keys:
                self.remark(position, f"{context}: '{key}' is not imported")

    def link(self, source_name: str, keys: Mapping[str, Any]) -> str:
        """Return the name of an existing link with identical settings, or add a new link."""
        for name, existing in self.draft.links.items():
            if existing == keys:
                return name
        name = unique(make_valid_name(source_name, "link"), self.draft.links)
        self.draft.links[name] = dict(keys)
        return name

    def scan(self, every_ns: int) -> str | None:
        """Return the scan class for a period, or None for the default period."""
        if every_ns == _NORMAL_SCAN_NS:
            return None
        text = duration_text(min(max(every_ns, 10_000_000), 7 * 86400 * 10**9))
        name = f"every-{text}"
        self.draft.scans[name] = text
        return name

    def device(self, source_name: str, *, link: str, unit: int) -> DraftDevice:
        """Return the device with this unit on this link, creating it if necessary."""
        for device in self.draft.devices.values():
            if (device.keys["link"], device.keys["unit"]) == (link, unit):
                return device
        name = unique(make_valid_name(source_name, f"unit-{unit}"), self.draft.devices)
        device = DraftDevice(
            name, {"link": link, "unit": unit}, comment=source_name if source_name != name else ""
        )
        self.draft.devices[name] = device
        return device

    def template(self, source_name: str, *, comment: str = "") -> DraftDevice:
        """Add a template, for a file that describes a device type rather than a site."""
        name = unique(make_valid_name(source_name, "device"), self.draft.templates)
        self.draft.templates[name] = DraftDevice(name, {}, comment=comment or source_name)
        return self.draft.templates[name]

    def tag(
        self,
        device: DraftDevice,
        source_name: str,
        keys: Mapping[str, Any],
        position: FilePosition,
        description: str = "",
    ) -> DraftTag | None:
        """Add a tag and return it.

        If the driver would reject it, add a remark with the reason and return None.
        """
        settings = {key: value for key, value in keys.items() if value is not None}
        if isinstance(unit := settings.get("unit"), str):
            settings["unit"] = respelled(unit)
        error = _validation_error(settings)
        if error is not None:
            self.remark(position, f"'{source_name}' is skipped: {error}")
            return None
        preferred = make_valid_name(source_name, "tag") + ("-{n}" if "repeat" in settings else "")
        name = unique(preferred, device.tags)
        if name != preferred:
            self.remark(position, f"tag '{preferred}' already exists: this one is renamed to '{name}'")
        original_name = "" if name in {source_name, source_name.lower()} else source_name
        tag = DraftTag(
            name,
            settings | {"description": "" if description == name else description},
            original_name,
            tuple(self._guessed.get(position, ())),
        )
        device.tags[name] = tag
        return tag

    def close(self) -> Draft:
        """Return the finished draft, without empty devices and unused links."""
        draft = self.draft
        draft.devices = {name: device for name, device in draft.devices.items() if device.tags}
        draft.templates = {name: template for name, template in draft.templates.items() if template.tags}
        for device in (*draft.devices.values(), *draft.templates.values()):
            for tag in device.tags.values():
                _queue_bool(tag.keys)
        used = {device.keys["link"] for device in draft.devices.values()}
        draft.links = {name: link for name, link in draft.links.items() if name in used}
        scans = {tag.keys.get("scan") for device in draft.devices.values() for tag in device.tags.values()}
        draft.scans = {name: period for name, period in draft.scans.items() if name in scans}
        draft.remarks.sort(key=lambda remark: remark.place)
        return draft


def _queue_bool(keys: dict[str, Any]) -> None:
    """Add `queue` to a writable bool, so that "off" can follow "on" at once."""
    if "write" in keys:
        nowhere = Tree(FilePosition("", 1, 1))
        data = {key: value for key, value in keys.items() if key not in _REPEATED}
        model, _ = validate(ModbusTag, nowhere, data, nowhere.place)
        if model is not None and model.is_plain_bool:
            keys["write"] = {**keys["write"], "queue": "every"}


def _validation_error(keys: Mapping[str, Any]) -> str | None:
    nowhere = Tree(FilePosition("", 1, 1))
    data = {key: value for key, value in keys.items() if key not in _REPEATED}
    model, problems = validate(ModbusTag, nowhere, data, nowhere.place)
    if problems:
        return "; ".join(f"found {actual}, expected {expected}" for _, actual, expected in problems)
    if model is not None:
        try:
            model.field()
        except ValueError as error:
            return str(error)
    return None


def at(table: Table, offset: int) -> str:
    """Format an address for a configuration.

    Raises ValueError with a user-facing message if it is out of range.
    """
    if not 0 <= offset < ADDRESS_COUNT:
        raise ValueError(f"found address {offset}, expected 0 to {ADDRESS_COUNT - 1}")
    return str(Address(table, offset))


def make_valid_name(text: str, otherwise: str) -> str:
    """Derive a valid name from `text`.

    Unless it is already valid, it is lower-cased and accents are removed.
    """
    if is_name(text) and len(text) <= NAME_LENGTH_MAX and text.isascii():
        return text
    text = "".join(_LETTERS.get(letter, letter) for letter in text.lower())
    normalised = unicodedata.normalize("NFKD", text)
    if sum(letter.isalpha() and not letter.isascii() for letter in normalised) > 1:
        # non-Latin text such as 电压; a single such letter is a symbol like Ω
        normalised = unicodedata.normalize("NFC", text)
        name = re.sub(r"[^\w.]+", "-", normalised)
    else:
        name = re.sub(r"[^a-z0-9_.]+", "-", normalised.encode("ascii", "ignore").decode())
    name = name.strip("-_.")[:NAME_LENGTH_MAX].rstrip("-_.")
    return name if is_name(name) else otherwise


def unique(name: str, used: Container[str]) -> str:
    """Return `name`, with a numeric suffix if it is already in use."""
    if name not in used:
        return name
    stem, number = (name[:-4], "-{n}") if name.endswith("-{n}") else (name, "")
    count = 2
    while f"{stem}-{count}{number}" in used:
        count += 1
    return f"{stem}-{count}{number}"


def factor(value: float) -> float | int | None:
    """Return a scale factor as written in a configuration, or None for 1."""
    if value == 1:
        return None
    return int(value) if value == int(value) and abs(value) < 1e15 else value


def scale_setting(multiplier: float, offset: float) -> float | int | dict[str, float] | None:
    """Return the `scale` setting for a factor and an offset."""
    if not offset:
        return factor(multiplier)
    return {"factor": multiplier, "offset": offset}


def serial_setting(baud: object, bits: object, parity: object, stop: object) -> str:
    """Return the `serial` setting, such as 9600-8N1."""
    letter = str(parity or "N").strip()[:1].upper()
    return f"{_to_int(baud, 9600)}-{_to_int(bits, 8)}{letter}{_to_int(stop, 1)}"


def _to_int(value: object, otherwise: int) -> int:
    try:
        return int(str(value)) if value is not None else otherwise
    except ValueError:
        raise ConfigError(f"found {value!r} in the serial port settings, expected an integer") from None
