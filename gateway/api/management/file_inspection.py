"""Describes an uploaded file, so that the user can confirm its format and encoding. Everything blocks."""

from __future__ import annotations

import contextlib
import logging
import re
from itertools import islice
from typing import Final

import msgspec

from gateway.config.plugins.packages import PluginError
from gateway.core.encoding.text_files import decode_file
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.plugins import load_driver_part
from gateway.pipeline.plan.tables.tag_sheet import names_tags, read_tag_sheet

_log = logging.getLogger("gateway.management")
# Offered after the guess
_CODE_PAGES: Final = {
    "cp1252": "Western European (Windows-1252)",
    "gb18030": "Simplified Chinese (GB 18030)",
    "cp932": "Japanese (Shift JIS)",
    "big5hkscs": "Traditional Chinese (Big5)",
    "cp949": "Korean (Windows-949)",
    "cp1250": "Central European (Windows-1250)",
    "cp1251": "Cyrillic (Windows-1251)",
    "cp1253": "Greek (Windows-1253)",
    "cp1254": "Turkish (Windows-1254)",
    "cp1257": "Baltic (Windows-1257)",
    "cp850": "Western European (DOS)",
    "mac-roman": "Western European (Macintosh)",
}
_WORDS: Final = 12  # in the preview of an encoding
_WORD: Final = re.compile(r"[A-Za-z]{0,20}[^\0-\x7f][^\0-/:-@]{0,40}")  # with a character outside ASCII
_WORDS_SEARCHED: Final = 1000


class InspectQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The device into which a file is to be imported, if any. The body is the file."""

    device: str = ""


class EncodingChoice(msgspec.Struct, frozen=True):
    """An encoding, and some words of the file as they read in it."""

    name: str
    label: str
    words: list[str]


class FileFacts(msgspec.Struct, frozen=True, kw_only=True):
    """The ways in which a file can be imported."""

    encodings: list[EncodingChoice]  # the guess first; none for Unicode and for binary files
    is_table: bool  # it has the columns for `POST /config/tags/import`
    is_signal_list: bool  # it is such a table, with names like `device/tag`
    formats: list[str]  # those of the device's driver, for `POST /import`


def inspect_file(data: bytes, driver: str) -> FileFacts:
    """Describe a file. Its errors are left for the import to report, which knows its format."""
    try:
        sheet = read_tag_sheet(data, "")
    except ConfigError:
        sheet = None
    return FileFacts(
        encodings=_encodings(data),
        is_table=sheet is not None and sheet.is_native,
        is_signal_list=sheet is not None and names_tags(sheet, is_certain=True),
        formats=import_formats(driver) if driver else [],
    )


def _encodings(data: bytes) -> list[EncodingChoice]:
    try:
        decoded = decode_file(data, "")
    except ConfigError:
        return []
    if not decoded.is_guessed:
        return []
    lines = b"\n".join(line for line in data.splitlines() if not line.isascii())
    choices: dict[int, EncodingChoice] = {}  # one for each different text
    for name in (decoded.encoding, *_CODE_PAGES):
        with contextlib.suppress(UnicodeDecodeError):  # which rules out the code page
            text = lines.decode(name)
            words = dict.fromkeys(word[0] for word in islice(_WORD.finditer(text), _WORDS_SEARCHED))
            choices.setdefault(
                hash(text), EncodingChoice(name, _CODE_PAGES.get(name, name), list(words)[:_WORDS])
            )
    return list(choices.values())


def import_formats(driver: str) -> list[str]:
    """Return the names of the file formats that a driver imports."""
    try:
        formats = load_driver_part(driver, lambda plugin: plugin.import_formats())
    except PluginError as error:
        _log.warning("import formats are not offered", extra={"driver": driver, "reason": str(error)})
        return []
    return [import_format.name for import_format in formats if not import_format.asks_device]
