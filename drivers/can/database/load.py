"""Loads CAN database files in the DBC, KCD, SYM and ARXML formats."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

from drivers.can.database.dbc import read_dbc
from drivers.can.database.model import Database, DatabaseProblem, Message
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.scalars import format_value
from gateway.core.encoding.text_files import decode_fixed
from gateway.core.errors import ConfigError

FORMATS: Final = ("dbc", "kcd", "sym", "arxml")
_STATEMENT: Final = re.compile(
    r"^\s*(?:VERSION|NS_|BS_|BU_|BO_|CM_|BA_|VAL_)\b|<|FormatVersion", re.MULTILINE
)
# Limit (CAN): Size of a database file. Loading needs about 14 times as much memory.
# Beyond: The file is rejected.
FILE_BYTES_MAX: Final = 100_000_000


def load_databases(files: Iterable[Path], encoding: str | None = None) -> Database:
    """Load all files into one database. Invalid definitions are skipped and listed in `problems`.

    Raises `ConfigError` if a file cannot be read or is in none of the supported formats.
    """
    messages: list[Message] = []
    problems: list[DatabaseProblem] = []
    for file in files:
        try:
            data = read_bounded(Path(file), FILE_BYTES_MAX)
        except OSError as error:
            raise ConfigError(f"{file}: {error.strerror or error}") from None
        database = read_database(data, Path(file).name, encoding)
        messages += database.messages
        problems += database.problems
    return Database(messages, [*problems, *_duplicate_names(messages)])


def _duplicate_names(messages: Iterable[Message]) -> Iterator[DatabaseProblem]:
    """Yield a warning for each message whose name is already used by an earlier one."""
    first: dict[str, Message] = {}
    for message in messages:
        other = first.setdefault(message.name, message)
        if other is not message:
            found = f"a second message {message.name} (the first is at {other.place})"
            yield DatabaseProblem(
                message.place, found, "unique names; the first message is used", is_warning=True
            )


def read_database(data: bytes, file: str, encoding: str | None = None) -> Database:
    """Parse the contents of one file. Raises `ConfigError` if it is not a CAN database."""
    if len(data) > FILE_BYTES_MAX:
        raise ConfigError(f"{file}: found {len(data)} bytes, expected at most {FILE_BYTES_MAX}")
    with contextlib.suppress(MemoryError):  # reported below, once the partial result has been freed
        return _parse(data, file, encoding)
    raise ConfigError(f"{file}: not enough memory to load {len(data) / 1e6:.0f} MB; remove unused messages")


def _parse(data: bytes, file: str, encoding: str | None) -> Database:
    try:
        text, _, assumed_line = decode_fixed(data, encoding)
    except (LookupError, ValueError) as error:
        raise ConfigError(f"{file}: cannot be decoded as {encoding}: {error}") from None
    text = text.replace("\r\n", "\n").replace("\r", "\n").rstrip("\x00\x1a")
    kind = _format(text, file)
    if kind == "dbc":
        database = read_dbc(text, file)
    else:
        from drivers.can.database.other_formats import read_with_cantools

        database = read_with_cantools(text, file, kind)
    if not database.messages and not _STATEMENT.search(text):
        first, _, _ = text[:200].strip().partition("\n")
        raise ConfigError(f"{file}: found {format_value(first)}, expected a CAN database")
    if assumed_line:
        found = "text that is not UTF-8 and is read as Windows-1252"
        expected = (
            "its code page (cp1252, gbk …) in the link's `database_encoding` or the import's --encoding"
        )
        warning = DatabaseProblem(f"{file}:{assumed_line}", found, expected, is_warning=True)
        return Database(database.messages, [*database.problems, warning])
    return database


def _format(text: str, file: str) -> str:
    """Detect the format from the file extension, or else from the start of the text."""
    extension = Path(file).suffix.lower().removeprefix(".")
    if extension in FORMATS:
        return extension
    head = text[:4000]
    for marker, kind in (("<AUTOSAR", "arxml"), ("<NetworkDefinition", "kcd"), ("FormatVersion=", "sym")):
        if marker in head:
            return kind
    return "dbc"
