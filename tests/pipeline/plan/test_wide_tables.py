"""Every reader of CSV tables rejects a huge row before it is split into cells."""

import tracemalloc
from types import SimpleNamespace

import pytest

from drivers.bacnet.tools import ede
from drivers.logix.tools import exports
from drivers.modbus.tools.importing.table import text_file
from drivers.s7.tools.importing import tag_table
from gateway.core.encoding.csv_reader import COLUMNS_MAX, read_table
from gateway.core.errors import ConfigError, GatewayError
from gateway.features.documents.checks.lookup_tables import read_lookup_table
from gateway.fleet.repository.value_table import read_value_table
from gateway.pipeline.plan.tables.tag_sheet import TITLES_MAX, read_tag_sheet
from tests.support.declared_limits import reaches

LOOKUP = SimpleNamespace(table="t.csv", encoding=None, key=None, value=None, missing="reject")
READERS = {
    "device,link": lambda file: read_tag_sheet(file.read_bytes(), file.name),
    "gateway,site": read_value_table,
    "old,new": lambda file: read_lookup_table(file.read_bytes(), LOOKUP, print),
    "name,address": lambda file: text_file.read_text(file.read_bytes(), file.name, None, None),
    "NAME,DATATYPE": lambda file: list(exports._rows(file.read_bytes(), file.name, None)),
    "1,2": lambda file: ede.read_ede(file.read_bytes(), file.name),
    "Name,Address": lambda file: tag_table.read_text(file.read_text(), file.name),
}


@pytest.mark.diagonal
@reaches("gateway.core.encoding.csv_reader.COLUMNS_MAX")
@pytest.mark.parametrize("header", READERS)
@pytest.mark.parametrize("line", [1, 2])
def test_a_wide_row_is_rejected_with_its_line(tmp_path, header, line):
    (tmp_path / "t.csv").write_text(header + "\nx" * (line - 1) + ",x" * 300_000 + "\n")
    with pytest.raises((GatewayError, ValueError), match="more than 16384 columns") as error:
        READERS[header](tmp_path / "t.csv")
    assert f"t.csv:{line}:1" in str(error.value)


@pytest.mark.own_process
def test_a_wide_row_is_rejected_before_its_end_is_read():
    text = 'sep=,\n"\n' + ('"' + ",ab" * 1000 + ',"\n') * 3000  # one row, with quoted line breaks
    tracemalloc.start()
    try:
        with pytest.raises(ConfigError, match="columns"):
            next(read_table(text, "t.csv", any).rows)
        assert tracemalloc.get_traced_memory()[1] < 8 * len(text)  # all cells would need 20 times the text
    finally:
        tracemalloc.stop()


def test_the_limit_counts_the_cells_of_each_row():
    widest = '"a,\nb"' + "," * (COLUMNS_MAX - 1)
    reader = read_table(f"{widest}\n" * 20 + f"{widest},", "t.csv", lambda _sample: 0).rows
    assert {len(next(reader).cells) for _ in range(20)} == {COLUMNS_MAX}
    with pytest.raises(ConfigError, match=r"t\.csv:41:1"):
        next(reader)


@reaches("gateway.pipeline.plan.tables.tag_sheet.TITLES_MAX")
def test_a_table_of_devices_has_a_limit_on_titles_only():
    assert read_tag_sheet(b"device,link" + b"," * TITLES_MAX + b"\na,b", "t.csv").rows
    with pytest.raises(ConfigError, match="more than 1000 columns with a title"):
        read_tag_sheet(b"device,link" + b",x" * TITLES_MAX, "t.csv")
