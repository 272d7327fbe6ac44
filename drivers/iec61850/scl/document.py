"""Parses an SCL file into a tree that has only the elements that an import needs."""

from __future__ import annotations

import codecs
import re
from collections.abc import Callable
from typing import Final
from xml.parsers import expat

import msgspec

from gateway.kit.driver import ConfigError, FilePosition, Remark

# Limit (IEC 61850): Elements of an SCL file that an import keeps: nodes, data sets, types and descriptions.
# Beyond: The file is rejected. `--ied` skips the elements of other IEDs.
ELEMENTS_MAX: Final = 500_000
# Limit (IEC 61850): Nesting of the elements of an SCL file.
# Beyond: The file is rejected.
DEPTH_MAX: Final = 64
# Limit (IEC 61850): Size of one XML tag or comment in an SCL file.
# Beyond: The file is rejected.
MARKUP_BYTES_MAX: Final = 4_000_000
# Limit (IEC 61850): Different names of XML elements and attributes in an SCL file.
# Beyond: The file is rejected.
NAMES_MAX: Final = 10_000

_CHUNK_BYTES: Final = 1 << 18
_TEXT_MAX: Final = 300  # characters that are kept of a value; valid names and descriptions are shorter
_NODE: Final = ("DOI", "DataSet", "ReportControl")
_CHILDREN: Final = {
    "SCL": ("Communication", "IED", "DataTypeTemplates"),
    "Communication": ("SubNetwork",),
    "SubNetwork": ("ConnectedAP",),
    "ConnectedAP": ("Address",),
    "Address": ("P",),
    "IED": ("AccessPoint",),
    "AccessPoint": ("Server", "ServerAt"),
    "Server": ("LDevice",),
    "LDevice": ("LN0", "LN"),
    "LN0": _NODE,
    "LN": _NODE,
    "DOI": ("SDI", "DAI"),
    "SDI": ("SDI", "DAI"),
    "DAI": ("Val",),
    "DataSet": ("FCDA",),
    "ReportControl": ("OptFields", "RptEnabled"),
    "RptEnabled": ("ClientLN",),
    "DataTypeTemplates": ("LNodeType", "DOType", "DAType", "EnumType"),
    "LNodeType": ("DO",),
    "DOType": ("SDO", "DA"),
    "DAType": ("BDA",),
    "EnumType": ("EnumVal",),
    "DA": ("Val",),
    "BDA": ("Val",),
}
_ATTRIBUTES: Final = frozenset(
    {"name", "desc", "type", "id", "inst", "prefix", "lnClass", "lnType", "ldName", "iedName", "apName"}
    | {"manufacturer", "ldInst", "lnInst", "doName", "daName", "fc", "ix", "datSet", "buffered", "indexed"}
    | {"max", "entryID", "cdc", "bType", "count", "ord", "transient"}
)
_WITH_TEXT: Final = frozenset({"P", "Val", "EnumVal"})
_USED_VALUES: Final = frozenset({"ctlModel", "SIUnit", "multiplier", "d"})
_DECLARED: Final = re.compile(rb"""\s*<\?xml[^>]*?encoding\s*=\s*["']([\w.-]{1,40})["']""")
_ARCHIVES: Final = (b"PK\x03\x04", b"\x1f\x8b", b"\xfd7zXZ", b"7z\xbc\xaf")
_EXPECTED: Final = "an SCD, CID, ICD or IID file as an IEC 61850 engineering tool exports it"


class Element(msgspec.Struct, gc=False):
    """An XML element. `element["name"]` is an attribute, or an empty string."""

    tag: str
    place: FilePosition
    attributes: dict[str, str]
    children: list[Element] = msgspec.field(default_factory=list)
    text: str = ""

    def __getitem__(self, name: str) -> str:
        return self.attributes.get(name, "")

    def all(self, *path: str) -> list[Element]:
        """Return the descendants at a path of tags."""
        found = [self]
        for tag in path:
            found = [child for parent in found for child in parent.children if child.tag == tag]
        return found

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a Boolean attribute."""
        return self[name].lower() in {"true", "1"} if self[name] else default

    def value(self) -> str | None:
        """Return the text of the first `Val`, or None if there is none."""
        return next((child.text for child in self.children if child.tag == "Val"), None)


def parse(data: bytes, file: str, is_wanted: Callable[[str], bool], remarks: list[Remark]) -> Element:
    """Return the root element. IEDs whose name is not wanted are empty. Raises `ConfigError`."""
    if data.startswith(_ARCHIVES):
        raise ConfigError(f"{file}:1:1: found a compressed file, expected {_EXPECTED}: unpack it first")
    return _Reader(file, is_wanted, remarks).read(data)


def _encoding(data: bytes, file: str) -> str:
    """Return the actual encoding. An editor that converts a file does not change its declaration."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    if b"\0" in data[:2]:
        return "utf-16-le" if data[0] else "utf-16-be"
    if (declared := _DECLARED.match(data[:200])) is None:
        return "utf-8-sig"
    name = declared[1].decode()
    if name.lower().startswith(("utf", "ucs", "unicode")):
        return "utf-8"
    try:
        if declared[0].decode(name, "replace") == declared[0].decode("latin-1"):
            return "gb18030" if name.lower() in {"gb2312", "gbk"} else name
    except (LookupError, ValueError):
        pass
    raise ConfigError(f"{file}:1:1: found the encoding {name}, expected a known one: save the file as UTF-8")


class _Reader:
    def __init__(self, file: str, is_wanted: Callable[[str], bool], remarks: list[Remark]) -> None:
        self._file: Final = file
        self._is_wanted: Final = is_wanted
        self._remarks: Final = remarks
        self._names: Final[dict[str, str]] = {}
        # Without namespace processing, because vendors' private elements may use undeclared prefixes.
        self._parser: Final = expat.ParserCreate("utf-8", intern=self._names)
        self._parser.buffer_text = True
        self._parser.StartDoctypeDeclHandler = self._reject_doctype
        self._parser.StartElementHandler = self._start
        self._parser.EndElementHandler = self._end
        self._parser.CharacterDataHandler = self._characters
        self._document: Final = Element("", FilePosition(file, 1, 1), {})
        self._open: Final[list[Element | None]] = [self._document]  # None for a skipped element
        self._prefix = ""
        self._count = 0
        self._skipped_lines = 0
        self._has_lost_characters = False

    def read(self, data: bytes) -> Element:
        encoding = _encoding(data, self._file)
        decoder = codecs.getincrementaldecoder(encoding)("replace")
        size = 0
        try:
            for start in range(0, len(data), _CHUNK_BYTES):
                text = decoder.decode(data[start : start + _CHUNK_BYTES])
                if not size:  # pasted text often starts with an empty line, which XML forbids
                    stripped = text.lstrip("\ufeff \t\r\n")
                    self._skipped_lines += text.count("\n", 0, len(text) - len(stripped))
                    text = stripped
                chunk = text.encode(errors="replace")
                size += len(chunk)
                self._parser.Parse(chunk, False)
                if size - self._parser.CurrentByteIndex > MARKUP_BYTES_MAX:
                    raise self._error(f"a tag or comment of more than {MARKUP_BYTES_MAX // 10**6} MB")
                if len(self._names) > NAMES_MAX:
                    raise self._error(f"more than {NAMES_MAX:,} different XML names")
            self._parser.Parse(b"", True)
        except UnicodeError as error:
            raise self._error(f"text that is not {encoding}") from error
        except expat.ExpatError as error:
            if not size:
                raise self._error("an empty file") from error
            is_cut = len(self._open) > 1 and expat.ErrorString(error.code).startswith(("no elem", "unclosed"))
            found = "an incomplete file" if is_cut else f"invalid XML ({expat.ErrorString(error.code)})"
            raise self._error(found) from error
        if self._has_lost_characters:
            text = "some texts are not in the file's declared encoding; their special characters are lost"
            self._remarks.append(Remark(self._document.place, text))
        return self._document.children[0]

    def _place(self) -> FilePosition:
        line = self._parser.CurrentLineNumber + self._skipped_lines
        return FilePosition(self._file, line, self._parser.CurrentColumnNumber + 1)

    def _error(self, found: str, expected: str = _EXPECTED) -> ConfigError:
        return ConfigError(f"{self._place()}: found {found}, expected {expected}")

    def _reject_doctype(self, *_: object) -> None:
        raise self._error("a DOCTYPE")

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        if len(self._open) > DEPTH_MAX:
            raise self._error(f"more than {DEPTH_MAX} nested elements")
        parent = self._open[-1]
        if parent is self._document:
            if name.rpartition(":")[2] != "SCL":
                raise self._error(f"<{name[:60]}> instead of <SCL>")
            self._prefix = name.removesuffix("SCL")
        tag = name.removeprefix(self._prefix)
        if (
            parent is None
            or tag not in _CHILDREN.get(parent.tag, () if parent.tag else ("SCL",))
            or (tag == "DAI" and attributes.get("name") not in _USED_VALUES)
            or (parent.tag == "IED" and not self._is_wanted(parent["name"]))
        ):
            self._open.append(None)
            return
        self._count += 1
        if self._count > ELEMENTS_MAX:
            raise self._error(f"more than {ELEMENTS_MAX:,} elements", "fewer: select some IEDs with --ied")
        kept = {key: text.strip()[:_TEXT_MAX] for key, text in attributes.items() if key in _ATTRIBUTES}
        element = Element(tag, self._place(), kept)
        parent.children.append(element)
        self._open.append(element)

    def _characters(self, text: str) -> None:
        if (element := self._open[-1]) is not None and element.tag in _WITH_TEXT:
            element.text = (element.text + text).lstrip()[:_TEXT_MAX]

    def _end(self, _name: str) -> None:
        if (element := self._open.pop()) is None or (parent := self._open[-1]) is None:
            return
        element.text = element.text.rstrip()
        self._has_lost_characters |= "\ufffd" in element.text or "\ufffd" in element["desc"]
        if element.tag in {"DOI", "SDI"} and not element.children and not element["desc"]:
            parent.children.pop()
            self._count -= 1
