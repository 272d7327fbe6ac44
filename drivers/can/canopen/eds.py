"""Parses the electronic data sheets (EDS) that list a CANopen node's objects by index and name. CiA 306-1.

A DCF is an EDS with the values of one particular node, which override the defaults.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from drivers.can.canopen.ini import Section, parse_number, read_sections
from drivers.can.wire.canopen.data_types import BY_CODE, DataType
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.scalars import clip, did_you_mean
from gateway.core.encoding.text_files import decode_fixed

BYTES_MAX: Final = 32_000_000
_OBJECT: Final = re.compile(r"(?:0x)?([0-9a-f]{4})(?:\s*sub\s*([0-9a-f]{1,2}))?", re.IGNORECASE)
_GROUPS: Final = frozenset({8, 9})  # object types: array and record
_COUNT: Final = BY_CODE[5]


class EdsError(ValueError):
    """An error in an EDS file, with a message such as `motor.eds:12: found …, expected …`."""

    def __init__(self, position: str, actual: str, expected: str) -> None:
        super().__init__(f"{position}: found {actual}, expected {expected}")
        self.found: Final = f"{position}: {actual}"
        self.expected: Final = expected


class EdsObject(msgspec.Struct, frozen=True, kw_only=True):
    """One object of a node, as described in its data sheet."""

    index: int
    subindex: int
    name: str
    group: str = ""  # the name of the array or record that contains it
    data_type: DataType | None  # None for a manufacturer-specific or invalid type
    type_text: str
    access: str = ""  # ro, wo, rw, rwr, rww or const; empty if not specified
    value: str = ""  # ParameterValue of a DCF, otherwise DefaultValue
    low: str = ""
    high: str = ""
    unit: str = ""
    is_mappable: bool = False
    line: int = 0

    @property
    def full_name(self) -> str:
        """The name including its record's name, such as `Identity object.Vendor-ID`."""
        return f"{self.group}.{self.name}" if self.group else self.name

    @property
    def is_readable(self) -> bool:
        """Whether the object can be read."""
        return self.access != "wo"

    @property
    def is_writable(self) -> bool:
        """Whether the object can be written."""
        return self.access not in {"ro", "const"}

    @property
    def limits(self) -> tuple[int, int] | None:
        """The lowest and highest value of an integer object, or None if the file has no plausible limits.

        Negative limits are often written in two's complement.
        """
        if self.data_type is None or self.data_type.kind not in {"int", "uint"}:
            return None
        lowest, highest = self.data_type.limits
        declared = parse_number(self.low), parse_number(self.high)
        low, high = (
            limit - (1 << self.data_type.bits) if limit and limit > highest else limit for limit in declared
        )
        low, high = (lowest if low is None else low), (highest if high is None else high)
        return (low, high) if lowest <= low < high <= highest and declared != (None, None) else None

    def __str__(self) -> str:
        return f"0x{self.index:04X}/{self.subindex}"


class DataSheet:
    """The objects of an EDS or DCF file."""

    def __init__(self, file: str, sections: dict[str, Section]) -> None:
        """Index the file's objects. Raises `EdsError` if there are none."""
        self.file: Final = file
        self._sections: Final = sections
        self.objects: Final = {(entry.index, entry.subindex): entry for entry in _objects(sections)}
        if not self.objects:
            raise EdsError(file, "no object", "sections such as [1000] and [1018sub1], as in an EDS or DCF")
        self._by_full_name: dict[str, list[EdsObject]] = {}
        self._by_name: dict[str, list[EdsObject]] = {}
        for entry in self.objects.values():
            self._by_full_name.setdefault(_normalize_name(entry.full_name), []).append(entry)
            self._by_name.setdefault(_normalize_name(entry.name), []).append(entry)

    def text(self, section: str, key: str) -> str:
        """Return the text of any entry, such as `("DeviceInfo", "VendorName")`, or an empty string if it is
        missing.
        """
        matched_section = self._sections.get(section.lower())
        return matched_section.text(key.lower()) if matched_section is not None else ""

    @property
    def node(self) -> int | None:
        """The node id that a DCF is for, or None."""
        return parse_number(self.text("DeviceComissioning", "NodeID"))

    def number(self, index: int, subindex: int, node: int) -> int | None:
        """Return an object's value as a number, or None if the file has none."""
        entry = self.objects.get((index, subindex))
        return None if entry is None else parse_number(entry.value, node)

    def find_by_name(self, name: str) -> EdsObject:
        """Return the object with this name, which may be prefixed with its record's name.

        Raises `EdsError`.
        """
        matches = self._by_full_name.get(_normalize_name(name)) or self._by_name.get(
            _normalize_name(name), []
        )
        if len(matches) == 1:
            return matches[0]
        if not matches:
            hint = did_you_mean(name, [entry.full_name for entry in self.objects.values()])
            raise EdsError(
                self.file, f"no object named '{clip(name)}'", f"a ParameterName in this file{hint}"
            )
        several = " or ".join(f"{entry} ({entry.full_name})" for entry in matches[:3])
        raise EdsError(
            f"{self.file}:{matches[0].line}", f"{len(matches)} objects named '{clip(name)}'", several
        )


def read_data_sheet(data: bytes, file: str) -> DataSheet:
    """Parse an EDS or DCF. `file` is the name used in error messages. Raises `EdsError`."""
    return DataSheet(file, read_sections(decode_fixed(data).text))


def load_data_sheet(path: Path) -> DataSheet:
    """Read and parse an EDS or DCF file. Raises `EdsError`, including when the file cannot be read."""
    try:
        data = read_bounded(path, BYTES_MAX)
    except OSError as error:
        raise EdsError(path.name, f"a file that cannot be read ({error.strerror})", "an EDS or DCF") from None
    return read_data_sheet(data, path.name)


def _normalize_name(name: str) -> str:
    return " ".join(name.lower().split())


def _objects(sections: dict[str, Section]) -> Iterator[EdsObject]:
    matches = [(section, _OBJECT.fullmatch(section.name)) for section in sections.values()]
    with_parts = {match[1].lower() for _, match in matches if match is not None and match[2] is not None}
    for section, match in matches:
        if match is None:
            continue
        index = int(match[1], 16)
        if match[2] is not None:
            group = sections.get(match[1].lower())
            name = "" if group is None else group.text("parametername")
            yield _object(section, index, int(match[2], 16), group=name)
        elif count := parse_number(section.text("compactsubobj")):
            yield from _compact(section, index, min(count, 254), sections)
        elif match[1].lower() not in with_parts and parse_number(section.text("objecttype")) not in _GROUPS:
            yield _object(section, index, 0)


def _object(section: Section, index: int, subindex: int, *, group: str = "") -> EdsObject:
    type_text = section.text("datatype")
    return EdsObject(
        index=index,
        subindex=subindex,
        name=section.text("parametername") or f"0x{index:04X}/{subindex}",
        group=group,
        data_type=BY_CODE.get(parse_number(type_text) or 0),
        type_text=type_text,
        access=section.text("accesstype").lower(),
        value=section.text("parametervalue") or section.text("defaultvalue"),
        low=section.text("lowlimit"),
        high=section.text("highlimit"),
        unit=section.text("unit"),
        is_mappable=bool(parse_number(section.text("pdomapping"))),
        line=section.line_of("datatype"),
    )


def _compact(section: Section, index: int, count: int, sections: dict[str, Section]) -> Iterator[EdsObject]:
    """Yield the elements of an array in compact storage, where they are not listed singly: CiA 306-1
    §4.6.4.3.
    """
    nothing = Section("", section.line, {})
    names = sections.get(f"{index:04x}name", nothing)
    values = sections.get(f"{index:04x}value", nothing)
    group = section.text("parametername")
    yield EdsObject(
        index=index,
        subindex=0,
        name="NrOfObjects",
        group=group,
        data_type=_COUNT,
        type_text="0x0005",
        access="ro",
        value=str(count),
        line=section.line,
    )
    for subindex in range(1, count + 1):
        entry = _object(section, index, subindex, group=group)
        yield msgspec.structs.replace(
            entry,
            name=names.text(str(subindex)) or f"{group}{subindex}",
            value=values.text(str(subindex)) or entry.value,
        )
