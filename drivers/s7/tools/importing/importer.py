"""Converts a tag table or the source of data blocks to a draft. Every tag is validated by the driver."""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Mapping
from pathlib import Path, PurePath
from typing import Final

from drivers.s7.data_types import parse_type
from drivers.s7.models import S7Tag
from drivers.s7.tools.importing import tag_table
from drivers.s7.tools.importing.offsets import Layout, Leaf, UnknownOffsetError, resolve_alias
from drivers.s7.tools.importing.source import (
    DataBlock,
    DataType,
    Interface,
    Member,
    Named,
    Source,
    is_source,
    parse_source,
)
from drivers.s7.tools.importing.tag_table import TAGS_MAX, TableTag
from gateway.config.draft import Draft, DraftDevice, DraftTag, Remark
from gateway.config.faults import validate
from gateway.config.parsing.bounded_read import TABLE_BYTES_MAX, read_bounded
from gateway.config.parsing.denials import denied_directories
from gateway.config.parsing.scalars import choice, clip
from gateway.config.parsing.tree import FilePosition
from gateway.config.parsing.tree import Mapping as Tree
from gateway.config.values import NAME_SIZE_MAX
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError
from gateway.core.formatting import format_count
from gateway.pipeline.plan.tables.workbook import is_workbook

_LINK: Final = "plc"
_WIDTHS: Final = {8: "B", 16: "W", 32: "D"}
_BLOCK: Final = re.compile(r"(?:DB|S?F[BC]|OB|UDT|VAT|SDB)[0-9]+", re.IGNORECASE)
_STRUCTURE_ADDRESS: Final = re.compile(r"([IEQAM])([0-9]{1,5})\.0", re.IGNORECASE)


def read(
    data: bytes,
    file: str,
    *,
    host: str | None = None,
    db: str | None = None,
    types: str | None = None,
    arrays: str = "whole",
    sheet: str | None = None,
    encoding: str | None = None,
) -> Draft:
    """Import a file, whose kind is detected from its content. Raises `ConfigError`."""
    importer = _Importer(file, host, keeps_arrays=arrays == "whole")
    if types is not None:
        importer.load_types(Path(types), encoding)
    text = "" if is_workbook(data) else importer.decode(data, file, encoding)
    if is_source(text):
        source = parse_source(text, file)
        if not source.blocks:
            raise ConfigError(
                f"{file}:1:1: found no DATA_BLOCK, expected the source of a data block. "
                "Pass a file of PLC data types with --types"
            )
        importer.types.update(source.types)
        importer.add_function_blocks(source)
        numbers = _block_numbers(db, source.blocks)
        for block in source.blocks:
            importer.add_block(block, numbers.get(block.name.casefold(), block.number))
    elif db is not None:
        raise ConfigError(f"{file}:1:1: found no DATA_BLOCK, expected the source of a data block with --db")
    elif is_workbook(data):
        importer.add_table(tag_table.read_workbook(data, file, sheet))
    else:
        importer.add_table(tag_table.read_text(text, file))
    return importer.draft


def _block_numbers(option: str | None, blocks: list[DataBlock]) -> dict[str, int]:
    """Parse `--db` into numbers by case-folded block name."""
    names = {block.name.casefold(): block.name for block in blocks}
    candidates = [block for block in blocks if not block.is_optimized] or blocks
    numbers: dict[str, int] = {}
    for entry in [] if option is None else option.split(","):
        name, _, number = (part.strip().strip('"') for part in entry.rpartition("="))
        digits = re.fullmatch(r"%?(?:DB)? ?([0-9]{1,5})", number, re.IGNORECASE)
        if digits is None or not 0 < int(digits[1]) < 65_536:
            raise ConfigError(f"--db: found {number!r}, expected a number from 1 to 65535")
        if not name and (len(candidates) > 1 or numbers):
            raise ConfigError(
                f"--db: found a number without a name, expected NAME=NUMBER for each block, such as "
                f"'{candidates[0].name}={digits[1]}'"
            )
        name = name or candidates[0].name
        if name.casefold() not in names:
            raise ConfigError(f"--db: found {name!r}, expected {choice(name, list(names.values()))}")
        if int(digits[1]) in numbers.values():
            raise ConfigError(f"--db: found {digits[1]} twice, expected a different number for each block")
        numbers[name.casefold()] = int(digits[1])
    return numbers


def _problem(keys: Mapping[str, object]) -> str:
    """Return why the driver would reject a tag, or an empty string."""
    nowhere = Tree(FilePosition("", 1, 1))
    _, problems = validate(S7Tag, nowhere, dict(keys), nowhere.place)
    return "; ".join(f"found {found}, expected {expected}" for _, found, expected in problems)


def _is_unknown(kind: str) -> bool:
    """Return whether `kind` can only be the name of a PLC data type."""
    try:
        parse_type(resolve_alias(kind))
    except ValueError:
        return "[" not in kind
    return False


def _address(area: str, leaf: Leaf) -> str:
    """Format an address as TIA Portal does. `area` is a letter, or a data block such as `DB10`."""
    byte, bit = divmod(leaf.offset, 8)
    is_block = area.startswith("DB")
    if leaf.bits in _WIDTHS and "[" not in leaf.type:
        return f"{area}{'.DB' * is_block}{_WIDTHS[leaf.bits]}{byte}"
    return f"{area}{'.DBX' * is_block}{byte}.{bit}"


class _Names:
    """Makes names valid, and unique regardless of case."""

    def __init__(self) -> None:
        self._counts: Final = Counter[str]()

    def claim(self, text: str) -> str:
        text = unicodedata.normalize("NFC", text)
        stem = re.sub(r"[^\w.\-]+", "_", text).lstrip("_.-")[: NAME_SIZE_MAX - 8] or "unnamed"
        name = stem = stem if stem == text else stem.rstrip("_")
        while self._counts[name.casefold()]:
            self._counts[stem.casefold()] += 1
            name = f"{stem}-{self._counts[stem.casefold()]}"
        self._counts[name.casefold()] = 1
        return name


class _Importer:
    def __init__(self, file: str, host: str | None, *, keeps_arrays: bool) -> None:
        self.draft: Final = Draft(f"TIA Portal export {PurePath(file).name}")
        self.types: Final[dict[str, DataType]] = {}
        self._file: Final = file
        self._host: Final = host
        self._keeps_arrays: Final = keeps_arrays
        self._device_names: Final = _Names()
        self._device, self._names = DraftDevice("", {}), _Names()  # the device that receives tags
        self._remarked: Final[set[tuple[FilePosition | None, str]]] = set()
        self._count = 0

    def decode(self, data: bytes, file: str, encoding: str | None) -> str:
        text, encoding, guessed_line = decode_file(data, file, encoding)
        if guessed_line:
            self._remark(
                FilePosition(file, 1, 1),
                f"the file is not UTF-8 and is read as {encoding}: check the names and descriptions. "
                "To override, use --encoding NAME",
            )
        return unicodedata.normalize("NFC", text).replace("\ufeff", "").rstrip("\x1a")

    def load_types(self, path: Path, encoding: str | None) -> None:
        """Load the PLC data types of a file, or of all .udt files below a directory."""
        for denied in denied_directories(path, "**/*"):
            self._remark(
                FilePosition(self._file, 1, 1),
                f"--types: cannot read {denied}: Permission denied. Its data types are unknown",
            )
        for file in sorted(path.rglob("*.[uU][dD][tT]")) if path.is_dir() else [path]:
            try:
                data = read_bounded(file, TABLE_BYTES_MAX)
            except OSError as error:
                raise ConfigError(f"--types: {file}: {error.strerror or error}") from None
            source = parse_source(self.decode(data, str(file), encoding), str(file))
            for name, body in source.types.items():
                if name in self.types:
                    raise ConfigError(f"{file}:1:1: found a second definition of '{name}', expected one")
                self.types[name] = body
            self.add_function_blocks(source)

    def add_function_blocks(self, source: Source) -> None:
        """Make the function blocks available as types, unless a PLC data type has the same name."""
        for name, interface in source.function_blocks.items():
            if isinstance(self.types.get(name, interface), Interface):
                self.types[name] = interface

    def add_block(self, block: DataBlock, number: int | None) -> None:
        if block.is_optimized:
            reason = (
                "it is optimized, so its variables have no addresses. Clear 'Optimized block access' in its "
                "attributes, download it and generate the source again, or use the CPU's OPC UA server"
            )
        elif block.is_unlinked:
            reason = "it is stored only in load memory, which cannot be read"
        elif isinstance(block.type, Named) and block.type.name.casefold() not in self.types:
            reason = (
                f"it is an instance of '{block.type.name}', which is not in the file. Generate the source "
                "with dependent blocks, or pass that function block or PLC data type with --types"
            )
        elif number is None:
            reason = f"the source does not contain its number: add --db '{block.name}=NUMBER'"
        else:
            self._start_device(block.name)
            self._add_leaves(f"DB{number}", 0, "", Member(block.name, block.type, block.place))
            return
        self._remark(block.place, f"data block '{block.name}' is skipped: {reason}")

    def add_table(self, rows: list[TableTag]) -> None:
        self._start_device(PurePath(self._file).stem)
        blocks = []
        for row in rows:
            address, kind = "".join(row.address.split()).removeprefix("%"), row.type.strip('"')
            start = _STRUCTURE_ADDRESS.fullmatch(address)
            if _BLOCK.fullmatch(address):
                blocks.append(row)
            elif not (address and kind):
                self._skip(row.place, row.name, f"it has no {'data type' if address else 'address'}")
            elif not (start and (kind.casefold() in self.types or kind != row.type or _is_unknown(kind))):
                self._add(row.place, row.name or address, address, resolve_alias(kind), row.comment)
            elif int(start[2]) % 2 and kind.casefold() in self.types:
                reason = f"found a structure at the odd address %{address}, expected an even one"
                self._skip(row.place, row.name, f"{reason}. Add a tag for each member")
            else:
                member = Member(row.name, Named(kind, is_quoted=True), row.place)
                self._add_leaves(start[1].upper(), 8 * int(start[2]), row.name, member)
        if blocks:
            count = format_count(len(blocks), "symbol")
            self._remark(blocks[0].place, f"skipped {count} of blocks: import a data block from its source")

    def _start_device(self, source_name: str) -> None:
        keys = {} if self._host is None else {"link": _LINK}
        self._device, self._names = DraftDevice(self._device_names.claim(source_name), keys), _Names()

    def _add_leaves(self, area: str, offset: int, name: str, member: Member) -> None:
        def keeps_whole(kind: str) -> bool:
            return self._keeps_arrays and not _problem({"at": "DB1.DBX0.0", "type": kind})

        try:
            for leaf in Layout(self.types, keeps_whole, offset=offset).leaves(name, member.type, member):
                place = leaf.member.place
                if leaf.unreadable:
                    self._skip(place, leaf.member.name, leaf.unreadable)
                    continue
                if leaf.doubt and (None, leaf.doubt) not in self._remarked:
                    self._remarked.add((None, leaf.doubt))
                    self._remark(place, f"{leaf.doubt}: compare the offsets from here on with TIA Portal")
                guessed = ("address",) if leaf.doubt else ()
                self._add(place, leaf.name, _address(area, leaf), leaf.type, leaf.member.comment, guessed)
        except UnknownOffsetError as error:
            self._remark(error.position, f"in '{member.name}', {error}")

    def _add(
        self,
        position: FilePosition,
        text: str,
        at: str,
        kind: str,
        comment: str,
        guessed: tuple[str, ...] = (),
    ) -> None:
        keys = {"at": at, "type": kind}
        if problem := _problem(keys):
            self._skip(position, text, problem)
            return
        self._count_variable(position)
        device, name = self._device, self._names.claim(text)
        device.tags[name] = DraftTag(
            name, keys | {"description": comment}, text if name != text else "", guessed
        )
        if self._host is None:
            self.draft.templates[device.name] = device
        else:
            self.draft.links[_LINK] = {"driver": "s7", "host": self._host}
            self.draft.devices[device.name] = device

    def _skip(self, position: FilePosition, name: str, reason: str) -> None:
        self._count_variable(position)
        self._remark(position, f"'{clip(name)}' is skipped: {reason}")

    def _count_variable(self, position: FilePosition) -> None:
        self._count += 1
        if self._count > TAGS_MAX:
            raise ConfigError(
                f"{position}: found more than {TAGS_MAX} variables, expected at most that many: "
                "split the file"
            )

    def _remark(self, position: FilePosition, text: str) -> None:
        if (position, text) not in self._remarked:
            self._remarked.add((position, text))
            self.draft.remarks.append(Remark(position, text))
