"""The encodings of users' text files, and the header of a table of tags or devices."""

from __future__ import annotations

from gateway.core.encoding.code_pages import sample_words
from gateway.core.encoding.text_files import decode_file, decode_fixed, decode_stable
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet
from tests.parsers.entry import Entry

COVERS = ("gateway/core/encoding/text_files.py", "gateway/core/encoding/code_pages.py")
TABLES = [
    "device;link;unit\r\nTür;a;°C\r\n".encode(name) for name in ("cp1252", "gb18030", "utf-16", "utf-16-be")
]


def table(data: bytes) -> None:
    decode_fixed(data)
    decode_stable(data, "a")
    for name in decode_file(data, "a").others:
        sample_words(data.decode(name), 3)
    read_tag_sheet(data, "a")


ENTRIES = [Entry(table, TABLES, (ConfigError,))]
