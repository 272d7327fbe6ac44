"""Parses the exports of Studio 5000 Logix Designer: L5X files, and the CSV and TXT tag lists.

See "Logix 5000 Controllers Import/Export" (Rockwell publication 1756-RM014).
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final
from xml.parsers import expat

import msgspec

from gateway.config.parsing.scalars import clip
from gateway.core.encoding.csv_reader import Row, clean_cell, read_table
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.workbook import is_workbook, read_sheets

_COLUMNS: Final = ("TYPE", "SCOPE", "NAME", "DESCRIPTION", "DATATYPE", "SPECIFIER", "ATTRIBUTES")
_ESCAPES: Final = {"N": " ", "L": " ", "R": " ", "T": " ", "P": " ", "Q": '"', "'": "'", "$": "$", '"': '"'}
_MODULE_TAGS: Final = {"InputTag": "I", "OutputTag": "O", "InAliasTag": "I", "OutAliasTag": "O"}
_DATA_MEMBERS: Final = frozenset({"DataValueMember", "ArrayMember", "StructureMember"})
_SHEET_ROWS_MAX: Final = 1_048_576  # all rows of a worksheet


class Declaration(msgspec.Struct, kw_only=True):
    """A tag, or a member of a structure. An alias has `alias_for` instead of a type."""

    name: str
    line: int
    program: str = ""
    type: str = ""
    dimensions: str = ""
    alias_for: str = ""
    radix: str = ""
    is_accessible: bool = True  # its External Access is not None
    description: str = ""
    comments: dict[str, str] = {}  # by operand in upper case, such as ".SPEED" or "[2].3"
    units: dict[str, str] = {}  # likewise


class Export(msgspec.Struct, kw_only=True):
    """The contents of an export. Names in keys and in `strings` are in upper case."""

    controller: str = ""
    slot: int | None = None
    host: str = ""
    tags: list[Declaration] = []
    types: dict[str, dict[str, Declaration]] = {}
    local_tags: dict[tuple[str, str], Declaration] = {}  # by Add-On Instruction and name
    data_types: dict[tuple[str, str], str] = {}  # in decorated data, by structure type and member
    strings: set[str] = set()
    modules: dict[str, Declaration] = {}  # the tags of I/O modules, which aliases refer to
    ignored: list[tuple[int, str]] = []  # line and reason
    guessed_encoding: tuple[int, str] | None = None  # the first line that is not UTF-8, and the code page


class _Open(msgspec.Struct):
    """An element whose end tag has not been read yet."""

    name: str
    attributes: dict[str, str]
    declaration: Declaration | None = None
    members: dict[str, Declaration] | None = None


class _L5xReader:
    """Collects declarations while expat parses, so that the logic and data of a project use no memory."""

    def __init__(self, file: str) -> None:
        self.export: Final = Export()
        self._file: Final = file
        self._open: Final = [_Open("", {})]
        self._text: list[str] | None = None
        self._owner: Declaration | None = None  # of the text that is being collected
        self._text_depth = 0
        self._program = self._module = ""
        self.parser: Final = expat.ParserCreate()
        self.parser.StartDoctypeDeclHandler = self._reject_doctype
        self.parser.StartElementHandler = self._start
        self.parser.EndElementHandler = self._end
        self.parser.CharacterDataHandler = self._characters

    def _reject_doctype(self, *_: object) -> None:
        raise ConfigError(
            f"{self._file}:{self.parser.CurrentLineNumber}:1: found a DOCTYPE, expected an L5X file as "
            "Studio 5000 exports it, which has none"
        )

    def _declare(self, attributes: dict[str, str]) -> Declaration:
        dimensions = attributes.get("Dimensions") or attributes.get("Dimension", "")
        return Declaration(
            name=attributes.get("Name", ""),
            line=self.parser.CurrentLineNumber,
            type=attributes.get("DataType", ""),
            dimensions="" if dimensions == "0" else dimensions,
            alias_for=attributes.get("AliasFor", ""),
            radix=attributes.get("Radix", ""),
            is_accessible=attributes.get("ExternalAccess") != "None",
        )

    def _start(self, name: str, attributes: dict[str, str]) -> None:
        parent, element, export = self._open[-1], _Open(name, attributes), self.export
        outer = self._open[-2] if len(self._open) > 1 else parent
        if not parent.name and name != "RSLogix5000Content":
            raise ConfigError(
                f"{self._file}:{self.parser.CurrentLineNumber}:1: found <{clip(name)}>, expected "
                "<RSLogix5000Content>: save the project in Studio 5000 as an L5X file"
            )
        self._open.append(element)
        title = attributes.get("Name", "")
        if name == "Controller":
            export.controller = title
        elif name == "Program":
            self._program = title
        elif name == "Tag" and parent.name == "Tags":
            element.declaration = self._declare(attributes)
            element.declaration.program = self._program if outer.name == "Program" else ""
            if attributes.get("Usage") == "InOut":
                export.ignored.append((element.declaration.line, f"{title} is an InOut parameter"))
            else:
                export.tags.append(element.declaration)
        elif name in {"DataType", "AddOnInstructionDefinition", "EncodedData"} and title:
            element.members = export.types[title.upper()] = {}
            if attributes.get("Family") == "StringFamily":
                export.strings.add(title.upper())
        elif name in {"Member", "Parameter"} and outer.members is not None:
            if attributes.get("Hidden") != "true" and attributes.get("Usage") != "InOut":
                element.declaration = outer.members[title.upper()] = self._declare(attributes)
        elif name == "LocalTag" and outer.members is not None:
            export.local_tags[outer.attributes.get("Name", "").upper(), title.upper()] = self._declare(
                attributes
            )
        elif name in {"Description", "Comment", "EngineeringUnit"} and self._text is None:
            self._owner = parent.declaration if name == "Description" else outer.declaration
            self._text, self._text_depth = [], len(self._open)
        else:
            self._start_module(element, outer)
            self._start_data(element, parent, outer)

    def _start_module(self, element: _Open, outer: _Open) -> None:
        attributes, export = element.attributes, self.export
        if element.name == "Module":
            self._module = attributes.get("Name", "")
        elif element.name == "Port" and outer.name == "Module":
            address, is_ethernet = attributes.get("Address", ""), attributes.get("Type") == "Ethernet"
            is_slot = not is_ethernet and re.fullmatch(r"[0-9]{1,2}", address)
            if outer.attributes.get("Name") == "Local":
                export.slot = int(address) if is_slot else export.slot
                export.host = address if is_ethernet and address else export.host
            elif is_slot and attributes.get("Upstream") == "true":
                self._module = f"{outer.attributes.get('ParentModule')}:{address}"
        elif element.name in _MODULE_TAGS:
            name = f"{self._module}:{_MODULE_TAGS[element.name]}"
            element.declaration = export.modules.setdefault(name.upper(), self._declare({"Name": name}))

    def _start_data(self, element: _Open, parent: _Open, outer: _Open) -> None:
        """Learn predefined and module types from decorated data, because an export does not define them."""
        kind = element.attributes.get("DataType", "")
        if element.name == "DataValueMember":
            key = parent.attributes.get("DataType", "").upper(), element.attributes.get("Name", "").upper()
            self.export.data_types[key] = kind
        if element.name in _DATA_MEMBERS and parent.members is not None:
            member = self._declare(element.attributes)
            parent.members[member.name.upper()] = member
            owner = parent.attributes.get("DataType", "").upper()
            if list(parent.members) == ["LEN", "DATA"] and kind.upper() == owner:
                member.type = "SINT"  # the characters of a string are labelled with the string's own type
                self.export.strings.add(owner)
        is_text = element.name == "Data" and element.attributes.get("Format") == "String"
        if is_text and parent.declaration and parent.declaration.type:
            self.export.strings.add(parent.declaration.type.upper())
        if element.name in {"Structure", "StructureMember"} and kind.upper() not in self.export.types:
            element.members = self.export.types[kind.upper()] = {}
        if element.name == "Structure" and outer.name in _MODULE_TAGS and outer.declaration:
            outer.declaration.type = outer.declaration.type or kind

    def _characters(self, text: str) -> None:
        if self._text is not None:
            self._text.append(text)

    def _end(self, _name: str) -> None:
        if self._text is not None:
            # A translated text has an element for each language: the first that is not empty is used.
            text, holder = " ".join("".join(self._text).split()), self._open[self._text_depth - 1]
            if text and self._owner is not None:
                operand = holder.attributes.get("Operand", "").upper()
                if holder.name == "Description":
                    self._owner.description = text
                else:
                    (self._owner.comments if holder.name == "Comment" else self._owner.units)[operand] = text
            self._text = None if text or holder is self._open[-1] else []
        self._open.pop()


def parse_l5x(data: bytes, file: str) -> Export:
    """Parse an L5X file. Raises `ConfigError`."""
    if not data.lstrip(b"\xef\xbb\xbf\xff\xfe\0 \t\r\n").startswith(b"<"):
        raise ConfigError(
            f"{file}:1:1: found a file that is not XML, expected an L5X file: in Studio 5000, choose File > "
            "Save As and the type L5X. For a CSV tag list, use `gateway import logix-csv`"
        )
    reader = _L5xReader(file)
    text = _decode(data, file, reader.export)  # editors change the encoding, but not its declaration
    body = text.lstrip("\ufeff \t\r\n")
    try:
        reader.parser.Parse(body.rstrip("\x1a"), True)
    except expat.ExpatError as error:
        raise ConfigError(
            f"{file}:{error.lineno}:{error.offset + 1}: found invalid XML ({expat.ErrorString(error.code)}), "
            "expected a complete L5X file: export it again"
        ) from None
    return reader.export


def parse_csv(data: bytes, file: str) -> Export:
    """Parse the tag list of Tools > Export > Tags and Logic Comments. Raises `ConfigError`."""
    export, columns = Export(), list[str]()
    by_name: dict[tuple[str, str], Declaration] = {}
    notes: list[tuple[int, dict[str, str]]] = []
    has_header, is_escaped = False, True
    for line, cells in _rows(data, file, export):
        headings = _headings(cells)
        if {"TYPE", "SCOPE"} <= set(headings):  # each section of the file has its own header
            columns = headings if {"NAME", "DATATYPE"} <= set(headings) else []
            has_header |= bool(columns)
            continue
        if not columns:
            is_escaped &= "TXTIMPORTEXPORT" not in headings
            continue
        row = dict.fromkeys(_COLUMNS, "") | dict(zip(columns, cells, strict=False))
        row["DESCRIPTION"] = _unescape(row["DESCRIPTION"], has_codes=is_escaped)
        kind = row["TYPE"].upper()
        if kind == "COMMENT":
            notes.append((line, row))
        elif kind in {"TAG", "ALIAS"} and (tag := _csv_tag(row, line, export)):
            by_name[tag.program.upper(), tag.name.upper()] = tag
        elif row["NAME"] and kind not in {"TAG", "ALIAS", "REMARK", "RCOMMENT", "TEXTBOX"}:
            export.ignored.append((line, f"found the TYPE {clip(kind)!r}, expected TAG, ALIAS or COMMENT"))
    if not has_header:
        raise ConfigError(
            f"{file}:1:1: found no header {','.join(_COLUMNS)}, expected the file of Tools > Export > Tags "
            "and Logic Comments. For an L5X file, use `gateway import l5x`"
        )
    for line, row in notes:
        if tag := by_name.get((row["SCOPE"].upper(), row["NAME"].upper())):
            tag.comments[row["SPECIFIER"].upper().removeprefix(tag.name.upper())] = row["DESCRIPTION"]
        elif not row["SCOPE"].upper().endswith(":AOI"):
            export.ignored.append((line, f"the comment on {clip(row['SPECIFIER'])} has no tag to import"))
    return export


def _csv_tag(row: dict[str, str], line: int, export: Export) -> Declaration | None:
    pairs = re.findall(r"\b(\w+) ?:= ?([^,)]*)", row["ATTRIBUTES"])
    attributes = {key.upper(): value.strip() for key, value in pairs}
    if row["SCOPE"].upper().endswith(":AOI"):
        return None  # a parameter or local tag in the definition of an Add-On Instruction
    if attributes.get("USAGE") == "InOut":
        export.ignored.append((line, f"{row['NAME']} is an InOut parameter"))
        return None
    kind, _, dimensions = row["DATATYPE"].rstrip("]").partition("[")
    tag = Declaration(
        name=row["NAME"],
        line=line,
        program=row["SCOPE"],
        type=kind.strip(),
        dimensions=dimensions,
        alias_for=row["SPECIFIER"] if row["TYPE"].upper() == "ALIAS" else "",
        radix=attributes.get("RADIX", ""),
        is_accessible=attributes.get("EXTERNALACCESS") != "None",
        description=row["DESCRIPTION"],
    )
    export.tags.append(tag)
    return tag


def _decode(data: bytes, file: str, export: Export) -> str:
    decoded = decode_file(data, file)
    if decoded.is_guessed:
        export.guessed_encoding = decoded.guessed_line, decoded.encoding
    return decoded.text


def _rows(data: bytes, file: str, export: Export) -> Iterator[tuple[int, list[str]]]:
    if is_workbook(data):
        for _, rows in read_sheets(data, file, None, rows_max=_SHEET_ROWS_MAX).sheets:
            yield from ((row.number, list(map(clean_cell, row.cells))) for row in rows)
    else:
        table = read_table(_without_escaped_quotes(_decode(data, file, export)), file, _has_header)
        yield from ((row.line, row.cells) for row in table.rows)


def _without_escaped_quotes(text: str) -> str:
    """Write `$"` in a quoted cell as `$Q`, which means the same, and does not end a cell of CSV."""
    cell = r'(?<=[,\t])"(?:\$.|[^"$\n])*"(?=[,\t]+"|[,\t]*\r?$)'
    return re.sub(cell, lambda match: match[0][:-1].replace('$"', "$Q") + '"', text, flags=re.MULTILINE)


def _headings(cells: list[str]) -> list[str]:
    return [re.sub(r"[\W_]", "", cell).upper() for cell in cells]


def _has_header(sample: Iterator[Row]) -> bool:
    return any({"TYPE", "SCOPE"} <= set(_headings(row.cells)) for row in sample)


def _unescape(text: str, *, has_codes: bool) -> str:
    """Decode `$N`, `$Q` and the like, and `$00B0` for a UTF-16 code unit."""

    def decode(match: re.Match[str]) -> str:
        if len(match[1]) == 4:
            return chr(int(match[1], 16)) if has_codes else match[0]
        return _ESCAPES.get(match[1].upper(), match[0])

    units = re.sub(r"\$([0-9A-Fa-f]{4}|.)", decode, text).encode("utf-16-le", "surrogatepass")
    return " ".join(units.decode("utf-16-le", "replace").split())
