"""Parses the data blocks, PLC data types and function block interfaces in a source (.db, .udt, .scl, .awl).

Start values and code are skipped.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias

from gateway.config.parsing.scalars import clip
from gateway.config.parsing.tree import FilePosition
from gateway.core.errors import ConfigError

# Limit (S7): Nesting of structures, arrays and PLC data types in an imported source.
# Beyond: The file is rejected.
DEPTH_MAX: Final = 64  # an S7-1500 allows 26 levels
_TOKEN: Final = re.compile(
    r"""(?P<skip>\s+|\(\*.*?\*\)|/\*.*?\*/|TITLE[ \t]*=[^\n]*)
    |(?P<unclosed>\(\*|/\*|\{(?![^}]*\})).*
    |//(?P<comment>[^\n]*)
    |(?P<attributes>\{[^}]*\})
    |"(?P<quoted>[^"\n]*)"
    |(?P<text>'(?:\$[^\n]|[^'$\n])*'?)
    |(?P<word>\w+)
    |(?P<symbol>:=|\.\.|.)""",
    re.VERBOSE | re.DOTALL | re.IGNORECASE,
)
_START: Final = re.compile(
    r'^[ \t]*(?:DATA_BLOCK|TYPE|FUNCTION_BLOCK|FUNCTION|ORGANIZATION_BLOCK)[ \t]+(?:"[^"\n]*"|\w+(?: +\d+)?)'
    r"[ \t]*(?:$|[:{\r]|//|\(\*|STRUCT)",
    re.MULTILINE | re.IGNORECASE,
)
_OPTIMIZED: Final = re.compile(r"S7_Optimized_Access\s*:=\s*'TRUE'", re.IGNORECASE)
_CODE_BLOCKS: Final = frozenset({"FUNCTION", "ORGANIZATION_BLOCK"})
_SECTIONS: Final = ("VAR_INPUT", "VAR_OUTPUT", "VAR_IN_OUT", "VAR")  # in the order of `Interface`
_WITHOUT_STORAGE: Final = {"VAR_TEMP": "END_VAR", "CONST": "END_CONST", "LABEL": "END_LABEL"}
_RETENTION: Final = frozenset({"RETAIN", "NON_RETAIN", "DB_SPECIFIC"})
_PROPERTIES: Final = frozenset({"VERSION", "AUTHOR", "FAMILY", "NAME"})
_FLAGS: Final = frozenset(
    {"NON_RETAIN", "KNOW_HOW_PROTECT", "READ_ONLY", "UNLINKED", "CODE_VERSION1", "STANDARD"}
)
_NUMBERED: Final = frozenset({"DB", "UDT", "FB", "SFB"})


class Named(NamedTuple):
    """A reference to a type. `length` is the text in the brackets of a string."""

    name: str
    length: str = ""
    is_quoted: bool = False  # a PLC data type, even if its name is that of an elementary type


class Array(NamedTuple):
    """An array. Each dimension is its text, such as `0..9`, because a bound may be a named constant."""

    dimensions: tuple[str, ...]
    element: DataType


class Member(NamedTuple):
    """A declaration in a structure."""

    name: str
    type: DataType
    place: FilePosition
    comment: str = ""


class Struct(NamedTuple):
    """A structure with at least one member, or the body of a data block."""

    members: tuple[Member, ...]


class Interface(NamedTuple):
    """The variables that an instance of a function block stores. `problem` says why they are unknown."""

    inputs: tuple[Member, ...] = ()
    outputs: tuple[Member, ...] = ()
    in_outs: tuple[Member, ...] = ()
    statics: tuple[Member, ...] = ()
    problem: str = ""


DataType: TypeAlias = Named | Array | Struct | Interface


class DataBlock(NamedTuple):
    """A data block. `number` is None if the source has only its symbolic name."""

    name: str
    number: int | None
    type: DataType
    place: FilePosition
    is_optimized: bool
    is_unlinked: bool  # stored only in load memory


class Source(NamedTuple):
    """The contents of a source file. The dictionaries are keyed by the case-folded name."""

    blocks: list[DataBlock]
    types: dict[str, DataType]
    function_blocks: dict[str, Interface]


class _Token(NamedTuple):
    kind: str
    text: str
    line: int
    column: int

    @property
    def keyword(self) -> str:
        return self.text.upper() if self.kind in {"word", "symbol"} else ""


def is_source(text: str) -> bool:
    """Return whether a line of the text starts a block."""
    return _START.search(text) is not None


def parse_source(text: str, file: str) -> Source:
    """Parse a source file. Raises `ConfigError` with the position of a syntax error."""
    return _Parser(text, file).source()


def _tokens(text: str) -> Iterator[_Token]:
    line, line_start = 1, 0
    for match in _TOKEN.finditer(text):
        kind = match.lastgroup or "skip"
        if kind != "skip":
            yield _Token(kind, match[kind], line, match.start() - line_start + 1)
        if breaks := match[0].count("\n"):
            line, line_start = line + breaks, match.start() + match[0].rindex("\n") + 1
    while True:
        yield _Token("end", "", line, 1)


class _Parser:
    def __init__(self, text: str, file: str) -> None:
        self._file: Final = file
        self._tokens: Final = _tokens(text)
        self._comment = ""  # the comment at the end of the line of the token that was consumed last
        self._is_optimized = False
        self._next = _Token("", "", 0, 0)
        self._take()

    def source(self) -> Source:
        source = Source([], {}, {})
        while self._next.kind != "end":
            self._is_optimized = False
            keyword = self._next.keyword
            if keyword == "DATA_BLOCK":
                source.blocks.append(self._block())
            elif keyword == "TYPE":
                block = self._block()
                source.types[block.name.casefold()] = block.type
            elif self._accept("FUNCTION_BLOCK"):
                name = self._block_name("the name of the block").text
                source.function_blocks[name.casefold()] = self._function_block(name)
            elif keyword in _CODE_BLOCKS:
                self._skip_past(f"END_{keyword}")
            elif not self._accept(";"):
                raise self._error("DATA_BLOCK, TYPE or a code block")
        return source

    def _take(self) -> _Token:
        token, self._comment = self._next, ""
        while (following := next(self._tokens)).kind in {"comment", "attributes"}:
            if following.kind == "attributes":
                self._is_optimized |= _OPTIMIZED.search(following.text) is not None
            elif following.line == token.line:
                self._comment = following.text.strip()
        self._next = following
        return token

    def _accept(self, keyword: str) -> bool:
        return self._next.keyword == keyword and self._take() is not None

    def _expect(self, keyword: str) -> None:
        if not self._accept(keyword):
            raise self._error(f"'{keyword}'")

    def _place(self) -> FilePosition:
        return FilePosition(self._file, self._next.line, self._next.column)

    def _error(self, expected: str) -> ConfigError:
        found = "the end of the file" if self._next.kind == "end" else repr(clip(self._next.text))
        return ConfigError(f"{self._place()}: found {found}, expected {expected}")

    def _skip_past(self, keyword: str) -> None:
        """Skip to the end of a block. Passing the start of a data block would silently lose it."""
        while not self._accept(keyword):
            if self._next.kind == "end" or self._next.keyword == "DATA_BLOCK":
                raise self._error(keyword)
            self._take()

    def _name(self, expected: str) -> _Token:
        if self._next.kind not in {"word", "quoted"}:
            raise self._error(expected)
        return self._take()

    def _block_name(self, expected: str) -> _Token:
        """Parse a symbolic name, or an absolute one such as `DB 10`."""
        self._accept("%")
        name = self._name(expected)
        if name.keyword in _NUMBERED and self._next.text.isdecimal():
            return name._replace(text=name.keyword + self._take().text)
        return name

    def _function_block(self, name: str) -> Interface:
        """Parse a function block. A syntax error in its declarations affects only its instances."""
        try:
            if self._accept(":"):
                self._expect("VOID")
            self._header()
            interface = (
                Interface(problem=f"'{name}' is optimized") if self._is_optimized else self._interface()
            )
        except ConfigError as error:
            interface = Interface(problem=f"the declarations of '{name}' cannot be read ({error})")
        self._skip_past("END_FUNCTION_BLOCK")
        return interface

    def _interface(self) -> Interface:
        sections: dict[str, list[Member]] = {keyword: [] for keyword in _SECTIONS}
        while (keyword := self._next.keyword) in sections or keyword in _WITHOUT_STORAGE:
            self._take()
            if keyword in _WITHOUT_STORAGE or self._accept("CONSTANT"):
                self._skip_past(_WITHOUT_STORAGE.get(keyword, "END_VAR"))
            else:
                if self._next.keyword in _RETENTION:
                    self._take()
                sections[keyword] += self._members("END_VAR", 1)
            self._accept(";")
        # BEGIN is optional in SCL. A section after something unknown would shift the others unnoticed.
        while self._next.kind != "end" and self._next.keyword not in {
            "BEGIN",
            "END_FUNCTION_BLOCK",
            "DATA_BLOCK",
        }:
            if self._next.keyword in {*sections, "END_VAR"}:
                raise self._error("all declarations directly after the header")
            self._take()
        inputs, outputs, in_outs, statics = (tuple(members) for members in sections.values())
        return Interface(inputs, outputs, in_outs, statics)

    def _header(self) -> set[str]:
        """Skip the properties and flags of a block, and return their keywords."""
        flags = set()
        while self._next.keyword in _PROPERTIES or self._next.keyword in _FLAGS:
            token = self._take()
            flags.add(token.keyword)
            if token.keyword in _PROPERTIES:
                while self._next.line == token.line and self._next.kind != "end":
                    self._take()
        return flags

    def _block(self) -> DataBlock:
        place, kind = self._place(), self._take().keyword
        name, flags = self._block_name("the name of the block"), self._header()
        self._accept(":")
        members: list[Member] = []
        while self._accept("VAR"):
            if self._next.keyword in _RETENTION:
                self._take()
            members += self._members("END_VAR", 1)
        is_empty = self._next.keyword in {"BEGIN", f"END_{kind}"}
        body = Struct(tuple(members)) if members or is_empty else self._type(0)
        is_optimized = self._is_optimized
        self._skip_past(f"END_{kind}")
        number = re.fullmatch(r"DB([0-9]{1,5})", name.keyword)
        return DataBlock(name.text, number and int(number[1]), body, place, is_optimized, "UNLINKED" in flags)

    def _members(self, end: str, depth: int) -> list[Member]:
        members = []
        while not self._accept(end):
            place, names = self._place(), [self._name(f"a name or {end}").text]
            while self._accept(","):
                names.append(self._name("a name").text)
            if self._accept("AT"):  # another view of a variable, without storage of its own
                self._name("the name of a variable")
                names = []
            self._expect(":")
            data_type = self._type(depth)
            if self._accept(":="):
                self._skip_start_value(end)
            element = data_type.element if isinstance(data_type, Array) else data_type
            if not self._accept(";") and not isinstance(element, Struct) and self._next.keyword != end:
                raise self._error("';'")
            members += [Member(name, data_type, place, self._comment) for name in names]
        return members

    def _skip_start_value(self, end: str) -> None:
        """Skip a value. A colon outside a time of day means that a declaration follows without a `;`."""
        while self._next.keyword not in {";", ":", end} and self._next.kind != "end":
            has_colon = self._take().text[-1:].isdecimal() and self._accept(":")
            if has_colon and not self._next.text[:1].isdecimal():
                raise self._error("';' after the start value of the previous declaration")

    def _type(self, depth: int) -> DataType:
        if depth > DEPTH_MAX:
            raise self._error(f"at most {DEPTH_MAX} levels of nesting")
        if self._accept("STRUCT"):
            return Struct(tuple(self._members("END_STRUCT", depth + 1)))
        if self._accept("ARRAY"):
            self._expect("[")
            dimensions = tuple(self._bracketed().split(","))
            self._expect("OF")
            return Array(dimensions, self._type(depth + 1))
        name = self._block_name("a data type")
        return Named(name.text, self._bracketed() if self._accept("[") else "", name.kind == "quoted")

    def _bracketed(self) -> str:
        parts = []
        while not self._accept("]"):
            if self._next.kind == "end" or self._next.keyword == ";":
                raise self._error("']'")
            token = self._take()
            parts.append(f'"{token.text}"' if token.kind == "quoted" else token.text)
        return "".join(parts)
