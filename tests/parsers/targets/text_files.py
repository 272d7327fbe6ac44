"""The encodings of users' text files, the CSV reader, and the header of a table of tags or devices."""

from __future__ import annotations

import csv
import io

from gateway.api.management.file_inspection import inspect_file
from gateway.core.encoding.csv_reader import clean_cell, read_table
from gateway.core.encoding.text_files import decode_fixed
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.tables.tag_sheet import read_tag_sheet
from tests.parsers.entry import Entry, join_chunks, split_chunks, text

COVERS = ("gateway/core/encoding/text_files.py", "gateway/core/encoding/csv_reader.py")
TABLES = [
    "device;link;unit\r\nTür;a;°C\r\n".encode(name) for name in ("cp1252", "gb18030", "utf-16", "utf-16-be")
]


def table(data: bytes) -> None:
    decode_fixed(data)
    inspect_file(data, "")
    read_tag_sheet(data, "a")


def rows(data: bytes) -> None:
    """Rows come in order, with their lines."""
    table = read_table(text(data), "a", lambda sample: sum(len(row.cells) for row in sample))
    last = 0
    for row in table.rows:
        assert last < row.number <= row.line <= len(data)
        assert any(row.cells)
        last = row.number


def written_cells(data: bytes) -> None:
    """Whatever cells a CSV writer has saved, they come back as clean cells, unless one looks like rows."""
    cells = ["first", *(clean_cell(text(chunk)) for chunk in split_chunks(data))]
    for separator in ",;\t|":
        file = io.StringIO()
        csv.writer(file, delimiter=separator).writerows([cells, cells])
        table = read_table(f"sep={separator}\n{file.getvalue()}", "a", any)
        try:
            found = [row.cells for row in table.rows]
        except ConfigError as error:
            if "looks like a row" not in str(error):
                raise
            assert any("\n" in cell and separator in cell for cell in cells)
        else:
            assert found == [list(map(clean_cell, cells))] * 2


ENTRIES = [
    Entry(table, TABLES, (ConfigError,)),
    Entry(
        rows, [b'sep=;\r\na;"b\r\nc"\r\n', b'a, "b" c,="007",\'1\n"d,""e"""\t|\xe2\x80\x8e\n'], (ConfigError,)
    ),
    Entry(written_cells, [join_chunks([b'"a" b', b"c,\r\n;d", b'="007"'])]),
]
