"""Register lists as vendors publish them: each row is imported correctly or skipped with a reason."""
# ruff: noqa: RUF001 - letters as they stand in tables

from __future__ import annotations

import datetime
import io
import re
import subprocess
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import xlsxwriter
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st

from drivers.modbus.tools.importing.table.importer import read
from drivers.modbus.tools.importing.table.numbers import DecimalMark, parse_factor, parse_number, parse_unit
from drivers.modbus.tools.importing.table.tables import parse_table
from drivers.modbus.tools.importing.table.types import parse_type
from drivers.modbus.wire.pdu import Table
from gateway.cli.main import cli
from gateway.core.errors import ConfigError
from tests.drivers.modbus.driver_rig import tags_in, tags_of
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow


def remarks_of(text: str | bytes) -> str:
    draft = read(text.encode() if isinstance(text, str) else text, "list.csv")
    return "\n".join(map(str, draft.remarks))


@pytest.mark.parametrize(
    ("text", "tags"),
    [
        pytest.param(
            "No.,Signal Name,Read/Write,Type,Unit,Gain,Address,Quantity\n"
            "1,Model,RO,STR,N/A,1,30000,15\n2,Voltage,RO,I16,V,10,32016,1\n3,Energy,RW,U32,kWh,100,32106,2\n",
            {
                "Model": {"at": "hr:30000", "type": "string", "length": 30},
                "Voltage": {"at": "hr:32016", "type": "int16", "scale": 0.1, "unit": "V"},
                "Energy": {"at": "hr:32106", "type": "uint32", "scale": 0.01, "unit": "kWh", "write": {}},
            },
            id="an inverter: gains, registers in words, addresses that are no Modicon numbers",
        ),
        pytest.param(
            "SMA Modbus register address;Description;Number of contiguous SMA Modbus registers;"
            "SMA Modbus Data Type;SMA Modbus Data Format\n30775;Power;2;S32;FIX0\n30783;Grid;2;U32;FIX2\n",
            {
                "Power": {"at": "hr:30775", "type": "int32"},
                "Grid": {"at": "hr:30783", "type": "uint32", "scale": 0.01},
            },
            id="formats that tell decimals",
        ),
        pytest.param(
            "Address,Register,Action,Size,Type,Units,Description\n0x0BB7,3000,R,2,Float32,A,Current\n"
            "0x1451,5202,R/W,1,INT16U,-,Command\n",
            {
                "Current": {"at": "hr:2999", "type": "float32", "unit": "A"},
                "Command": {"at": "hr:5201", "type": "uint16", "write": {}},
            },
            id="address in hexadecimal beside the register's number",
        ),
        pytest.param(
            "Modicom address;Physical address;Length (words);VARIABLE ENG. UNIT;Data Format;Notes\n"
            "300001;0000h;2;V L1;INT32;Value weight: Volt*10\n300003;0002h;2;V L2;INT32;\n",
            {
                "v-l1": {
                    "at": "ir:0",
                    "type": "int32",
                    "scale": 0.1,
                    "unit": "V",
                    "description": "Value weight: Volt*10",
                },
                "v-l2": {"at": "ir:2", "type": "int32", "scale": 0.1, "unit": "V"},
            },
            id="a factor in merged notes",
        ),
        pytest.param(
            "Holding register;Nom;Type de données;Échelle et unité;Accès*\n40026;Valeur;INT16;0,1 bar;R\n"
            "40139 - 40140;Défaut;BITMAP32;;R\n40198;Niveau;UINT16;1 cm;RW\n",
            {
                "Valeur": {"at": "hr:25", "type": "int16", "scale": 0.1, "unit": "bar"},
                "defaut": {"at": "hr:138", "type": "uint32"},
                "Niveau": {"at": "hr:197", "type": "uint16", "unit": "cm", "write": {}},
            },
            id="French: factor and unit in one column, a range",
        ),
        pytest.param(
            "Quantity;Details;Start Reg (Hex);Size;Res.;Unit;Data type\nEnergy;kWh;5000;4;0,01;kWh;Unsigned\n"
            "Phase angle;Total;5B30;1;0,1;°;Signed\n",
            {
                "Energy": {
                    "at": "hr:20480",
                    "type": "uint64",
                    "scale": 0.01,
                    "unit": "kWh",
                    "description": "kWh",
                },
                "phase-angle": {
                    "at": "hr:23344",
                    "type": "int16",
                    "scale": 0.1,
                    "unit": "°",
                    "description": "Total",
                },
            },
            id="a meter: hexadecimal by the title, a sign and a number of registers make the type",
        ),
        pytest.param(
            "Register,Name,Length (bytes),Signed\n100,Temp,2,Yes\n101,Energy,4,No\n",
            {"Temp": {"at": "hr:100", "type": "int16"}, "Energy": {"at": "hr:101", "type": "uint32"}},
            id="no type, but a sign and bytes",
        ),
        pytest.param(
            "Register;Bezeichnung;Datentyp;Einheit;Faktor;Zugriff\n40001;Vorlauf;INT16;°C;0,1;Lesen/Schreiben\n",
            {"Vorlauf": {"at": "hr:0", "type": "int16", "scale": 0.1, "unit": "°C", "write": {}}},
            id="German",
        ),
        pytest.param(
            "Dirección,Nombre,Tipo de dato,Unidad,Escala\n100,Tensión,uint16,V,0.1\n",
            {"tension": {"at": "hr:100", "type": "uint16", "scale": 0.1, "unit": "V"}},
            id="Spanish",
        ),
        pytest.param(
            "序号,信号名称,读写,类型,单位,增益,地址,个数\n1,电压,读写,U16,V,10,1069,1\n",
            {"电压": {"at": "hr:1069", "type": "uint16", "scale": 0.1, "unit": "V", "write": {}}},
            id="Chinese",
        ),
        pytest.param(
            "Адрес регистра;Наименование;Тип данных;Множитель\n100;Напряжение;uint16;0,1\n",
            {"напряжение": {"at": "hr:100", "type": "uint16", "scale": 0.1}},
            id="Russian",
        ),
        pytest.param(
            "Register,,Data,,\nAddress,Name,Type,Unit,Scale\n(dec),,,,\n100,Voltage,U16,0.1kV,\n"
            "Counters,,,,\n102,Energy,U32,kWh,1/100\n* only EM-300,,,,\n",
            {
                "Voltage": {"at": "hr:100", "type": "uint16", "scale": 0.1, "unit": "kV"},
                "Energy": {"at": "hr:102", "type": "uint32", "scale": 0.01, "unit": "kWh"},
            },
            id="a header of three rows, a heading between the rows, a note",
        ),
        pytest.param(
            "Input registers (function code 04)\nAddress,Name,Type\n0,Voltage,float32\n"
            "Holding registers,,\nAddress,Name,Type,Access\n0,Setpoint,uint16,RW\n",
            {
                "Voltage": {"at": "ir:0", "type": "float32"},
                "Setpoint": {"at": "hr:0", "type": "uint16", "write": {}},
            },
            id="two tables in one file, each named by its heading",
        ),
        pytest.param(
            "Start,Name,Type,Units,Scale factor\n70,A,uint16,A,A_SF\n74,A_SF,sunssf,,\n",
            {
                "A": {"at": "hr:70", "type": "uint16", "scale": {"power": "hr:74"}, "unit": "A"},
                "A_SF": {"at": "hr:74", "type": "int16"},
            },
            id="SunSpec: a register with the power of ten",
        ),
        pytest.param(
            "Name,Address,Type,Function code\na,5,U16,0x04\nb,6,U16,03/06/16\n",
            {"a": {"at": "ir:5", "type": "uint16"}, "b": {"at": "hr:6", "type": "uint16", "write": {}}},
            id="function codes tell the table, and that a value is written",
        ),
        pytest.param(
            "| Register | Name | Type |\n|---|:---:|---|\n| 01F4 | a | uint16 |\n| 1000 | b | uint16 |\n",
            {"a": {"at": "hr:500", "type": "uint16"}, "b": {"at": "hr:4096", "type": "uint16"}},
            id="Markdown, and a column that is hexadecimal without a mark",
        ),
        pytest.param(
            'Name,Address,Type,Length\na,="00005",bool,\nb,"40,003",string,\n'.replace(
                ",string,", ",STRING[4],"
            ),
            {"a": {"at": "co:4"}, "b": {"at": "hr:2", "type": "string", "length": 4}},
            id="zeros kept by a formula, thousands with a comma",
        ),
    ],
)
def test_vendor_register_list_is_imported_correctly(text: str, tags: dict[str, dict[str, Any]]) -> None:
    assert tags_of(text) == tags


@pytest.mark.parametrize(
    ("row", "reason"),
    [
        ("x,1.00E+04,uint16,1,V", "which a spreadsheet has converted to scientific notation"),
        ("x,2026-01-02,uint16,1,V", "found '2026-01-02'"),
        ("x,40003-40004,uint16,1,V", "found 2 registers for type 'uint16'"),
        ("x,40003,uint16,10%,V", "found '10%' in column 'Scale'"),
        ("x,40003,uint16,see note,V", "found 'see note' in column 'Scale'"),
        ("x,40003,uint16,0.01,0.1V", "delete one"),
        ("x,40003,uint16,1,V 0.1 approx", "found unit 'V 0.1 approx'"),
        ("x,40003,uint16,1,V,extra", "it has 6 cells but the header has 5"),
        ("x,40003,Fancy,1,V", "found 'fancy', expected bool"),
        ("x,40003,,1,V", "it has no type"),
        ("x,40003.3,float32,1,V", "found bit 3 after the dot"),
    ],
)
def test_ambiguous_row_is_skipped_with_a_reason(row: str, reason: str) -> None:
    text = f"Name,Address,Type,Scale,Unit\ngood,40001,uint16,1,A\n{row}\n"

    assert set(tags_of(text)) == {"good"}
    assert re.search(f"list.csv:3:1: 'x' is skipped: .*{re.escape(reason)}", remarks_of(text))


@pytest.mark.parametrize(
    ("text", "at", "remark"),
    [
        ("Name,Address,Type\na,30775,int32\n", "ir:774", "import with --addresses from-0"),
        ("Name,Address,Type\na,19000,FLOAT\n", "hr:19000", "would be di:8999, which cannot hold a float32"),
        ("Name,Table,Address,Type\na,holding,32069,uint16\n", "hr:32069", "zero-based protocol addresses"),
        ("Name,Table,Address,Type\na,input,13000,uint16\n", "ir:13000", "zero-based protocol addresses"),
        ("Name,Table,Address,Type\na,holding,40001,uint16\n", "hr:0", ""),
        ("Name,Area,Address,Type\na,3,30001,U16\nb,4,40001,U16\n", "ir:0", "not read as a function code"),
        ("Name,FC,Address,Type\na,3,30775,U16\n", "hr:30775", "zero-based protocol addresses"),
        ("Name,Address,Type\na,5,Coil\n", "co:5", "read as zero-based"),
        ("Name,Address,Type\na,1,int16\nb,3,int32\nc,5,int32\n", "hr:1", "may be one-based"),
    ],
)
def test_address_numbering_is_inferred_from_the_whole_column(text: str, at: str, remark: str) -> None:
    assert tags_of(text)["a"]["at"] == at
    assert remark in remarks_of(text)
    assert remark or not remarks_of(text)


def test_unclosed_quote_is_rejected() -> None:
    with pytest.raises(ConfigError, match=r"list.csv:2:1: found an unclosed quote"):
        tags_of('Name,Address,Type,Comment\na,40001,uint16,"open\nb,40002,uint16,x\n')


def test_missing_factor_is_reported_if_other_rows_with_that_unit_have_one() -> None:
    text = "Name,Address,Type,Unit,Scale\na,40001,U16,V,0.1\nb,40005,U16,V,\nc,40006,U16,,\n"

    assert "list.csv:3:1: this row has no factor, although other rows in V have one" in remarks_of(text)
    assert "list.csv:4:1" not in remarks_of(text)


def test_row_without_slave_in_a_multi_slave_list_is_skipped() -> None:
    text = "Device,Slave,Name,Address,Type\nA,2,x,40001,U16\nB,,y,40001,U16\n"

    assert set(tags_of(text)) == {"x"}
    assert "'y' is skipped: its slave is unknown" in remarks_of(text)


def test_options_resolve_ambiguities() -> None:
    text = "Name,Address,Type,Scale\na,30775,uint16,10\n"

    assert tags_of(text)["a"] | {"at": "ir:774", "scale": 10} == tags_of(text)["a"]
    assert "import with --scale divide" in remarks_of(text)
    tag = tags_of(text, addresses="from-1", scale="divide")["a"]
    assert (tag["at"], tag["scale"]) == ("hr:30774", 0.1)


def test_value_copied_from_the_row_above_is_always_reported() -> None:
    text = (
        "Name,Address,Type,Unit,Scale\nVoltage L1,40001,U16,V,0.1\nVoltage L2,40002,,,\nState,40009,U16,,\n"
    )

    tags = tags_of(text)

    assert tags["voltage-l2"]["scale"] == 0.1
    assert "scale" not in tags["State"]
    assert "list.csv:3:1: 'Scale' is empty in this row: using 0.1 from the row above" in remarks_of(text)


def test_bits_that_a_spreadsheet_has_saved_as_numbers() -> None:
    rows = "".join(
        f"b{bit},{address},BOOL\n" for bit, address in ((0, "40020"), (9, "40020.9"), (10, "40020.1"))
    )
    text = f"Name,Address,Type\n{rows}"

    assert {name: keys["bit"] for name, keys in tags_of(text).items()} == {"b0": 0, "b9": 9}
    assert "'b10' is skipped: found bit 1 after bit 9" in remarks_of(text)


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "cp1252"])
def test_encodings_of_spreadsheets(encoding: str) -> None:
    text = "Name;Address;Type;Unit\nTemp;40001;int16;°C\nSollwert €;40002;int16;°C\n".encode(encoding)

    assert {keys["unit"] for keys in tags_of(text).values()} == {"°C"}


@pytest.mark.parametrize(
    ("encoding", "text", "name"),
    [("gb18030", "地址,名称,类型\n1,电压,U16\n", "电压"),
     ("cp932", "アドレス,名称,データ型\n1,電圧,U16\n", "電圧"),
     ("cp1250", "Adres;Nazwa;Typ danych;Mnożnik\n1;Napięcie;U16;1\n", "napiecie"),
     ("cp1251", "Адрес;Имя;Тип данных\n1;Ток;U16\n", "ток")],
)  # fmt: skip
def test_encoding_is_detected_from_the_header(encoding: str, text: str, name: str) -> None:
    assert set(tags_of(text.encode(encoding))) == {name}
    assert f"and is read as {encoding}" in remarks_of(text.encode(encoding))
    assert set(tags_of(text.encode(encoding), encoding=encoding)) == {name}


def test_missing_header_error_lists_found_and_accepted_columns() -> None:
    with pytest.raises(ConfigError) as caught:
        tags_of("A title\nFoo;Type;Bar\n1;U16;2\n")

    assert "row 2 with the columns 'Foo', 'Type', 'Bar'" in str(caught.value)
    assert "Expected a row with at least a name column (Name, Tag" in str(caught.value)


@pytest.mark.parametrize(
    ("text", "ours"),
    [("U16", "uint16"), ("I32", "int32"), ("INT16U", "uint16"), ("UINT 32", "uint32"),
     ("Float 32", "float32"), ("date", None),
     ("unsigned int 16", "uint16"), ("16-bit signed integer", "int16"), ("Float (32 bit)", "float32"),
     ("uint32be", "uint32"), ("ENUM16", "uint16"), ("BITFIELD32", "uint32"), ("4 bytes unsigned", "uint32"),
     ("LREAL", "float64"), ("无符号16位整数", "uint16"), ("Vorzeichenlos 16 Bit", "uint16"),
     ("holding", None), ("", None)],
)  # fmt: skip
def test_vendor_type_names(text: str, ours: str | None) -> None:
    parsed = parse_type(text)

    assert (parsed.name if parsed else None) == ours


@pytest.mark.parametrize(
    ("text", "table"),
    [("3", "hr"), ("FC04", "ir"), ("0x03", "hr"), ("03H", "hr"), ("03/06/16", "hr"),
     ("Holding Register", "hr"), ("Input reg.", "ir"), ("Eingangsregister", "ir"),
     ("4x", "hr"), ("Discrete Input", "di"), ("Coil", "co"),
     ("Haltespannung", None), ("7", None), ("01/03", None), ("1" * 60, None)],
)  # fmt: skip
def test_vendor_table_names(text: str, table: str | None) -> None:
    tables = {
        "hr": Table.HOLDING_REGISTERS,
        "ir": Table.INPUT_REGISTERS,
        "di": Table.DISCRETE_INPUTS,
        "co": Table.COILS,
    }

    assert parse_table(text) is (tables[table] if table else None)


@pytest.mark.parametrize(
    ("text", "factor"),
    [("0.1", 0.1), ("0,1", 0.1), ("1/10", 0.1), ("x0.1", 0.1), ("/10", 0.1), ("÷ 100", 0.01), ("10^-2", 0.01),
     ("10⁻¹", 0.1), ("1E-1", 0.1), ("V", None), ("2026-01-02", None), ("10%", None)],
)  # fmt: skip
def test_factor_notations(text: str, factor: float | None) -> None:
    assert parse_factor(text) == factor


@pytest.mark.parametrize(
    ("text", "factor", "unit"),
    [("0.1kW", 0.1, "kW"), ("0,01 Hz", 0.01, "Hz"), ("10 mA", 10, "mA"), ("1/10 V", 0.1, "V"),
     ("V*10", 0.1, "V"), ("[x0.1 V]", 0.1, "V"), ("(V)", None, "V"),
     ("°C/10", 0.1, "°C"),
     ("kWh x 0.1", 0.1, "kWh"), ("1/min", None, "1/min"), ("m3/h", None, "m3/h"),
     ("W/m²", None, "W/m²"), ("%", None, "%"), ("l/min", None, "l/min")],
)  # fmt: skip
def test_units_with_and_without_a_factor(text: str, factor: float | None, unit: str) -> None:
    assert parse_unit(text)[:2] == (factor, unit)


def test_ambiguous_number_is_rejected_unless_the_decimal_mark_is_known() -> None:
    assert parse_number("1.234", DecimalMark.POINT) == 1.234
    assert parse_number("1.234", DecimalMark.COMMA) == 1234
    assert parse_number("1.234,5", DecimalMark.COMMA) == 1234.5
    with pytest.raises(ValueError, match=r"which could be 1234 or 1\.234"):
        parse_number("1.234", DecimalMark.UNKNOWN)


_CELLS = st.sampled_from(
    ["40001", "0x10", "4A38", "40001-40002", "40020.3", "1", "U16", "Float", "holding", "04", "V", "0.1kW",
     "1/10",
     "-", "x10", "Voltage", "R/W", "", "10%", "1.234", "１", "a b c", "#", "é"]
)  # fmt: skip
_TITLES = st.sampled_from(
    ["Name", "Address", "Register", "Type", "Format", "Table", "Unit", "Scale", "Gain", "Size", "R/W", "Bit",
     "Slave", "Offset", "Length", "Description", "Foo", ""]
)  # fmt: skip


@given(
    st.lists(_TITLES, min_size=2, max_size=8),
    st.lists(st.lists(_CELLS, min_size=1, max_size=9), max_size=8),
    st.sampled_from(",;\t|"),
)
@settings(max_examples=200, deadline=None)
def test_arbitrary_table_does_not_crash_the_importer(
    titles: list[str], rows: list[list[str]], mark: str
) -> None:
    """Any table results in a draft in which every tag has an address."""
    text = "\n".join(mark.join(row) for row in [["Name", "Address", *titles], *rows])
    draft = read(text.encode(), "x")

    assert all(tag.keys["at"] for template in draft.templates.values() for tag in template.tags.values())


# Workbooks

Fill = Callable[[Any, Any], None]


def workbook(*sheets: tuple[str, Fill]) -> bytes:
    out = io.BytesIO()
    book = xlsxwriter.Workbook(out)
    for name, fill in sheets:
        fill(book, book.add_worksheet(name))
    book.close()
    return out.getvalue()


def rows(*listed: list[object]) -> Fill:
    def fill(_: Any, sheet: Any) -> None:
        for number, cells in enumerate(listed):
            sheet.write_row(number, 0, cells)

    return fill


def test_all_sheets_are_read_unless_one_is_selected() -> None:
    data = workbook(
        ("Cover", rows(["EM-300"])),
        ("Input registers", rows(["Address", "Name", "Type"], [5, "Voltage", "U16"])),
        ("Holding registers", rows(["Address", "Name", "Type", "Access"], [5, "Setpoint", "S16", "R/W"])),
    )

    draft = read(data, "list.xlsx")

    assert {name: keys["at"] for name, keys in tags_in(draft).items()} == {
        "Voltage": "ir:5",
        "Setpoint": "hr:5",
    }
    assert any(
        str(remark).startswith("list.xlsx (Cover):1:1: no header row with name and address")
        for remark in draft.remarks
    )
    assert set(tags_in(read(data, "list.xlsx", sheet="Holding registers"))) == {"Setpoint"}
    with pytest.raises(ConfigError, match="found no sheet 'Nope', expected one of Cover, Input registers"):
        read(data, "list.xlsx", sheet="Nope")


def test_merged_and_non_numeric_cells_of_a_workbook() -> None:
    def fill(book: Any, sheet: Any) -> None:
        sheet.merge_range(0, 0, 0, 4, "EM-300, firmware 2.1")
        rows()(book, sheet)
        sheet.write_row(1, 0, ["Address", "Name", "Type", "Unit", "Scale"])
        for at in range(3):
            sheet.write_row(2 + at, 0, [40001.0 + at, f"L{at + 1}"])
        for column, value in ((2, "U16"), (3, "V"), (4, 0.1)):
            sheet.merge_range(2, column, 4, column, value)
        sheet.write_row(5, 0, [40004, "Share", "U16", "%"])
        sheet.write_number(5, 4, 0.1, book.add_format({"num_format": "0%"}))
        sheet.write_row(6, 0, [40005, "Wrong", "U16", "A"])
        sheet.write_formula(6, 4, "=1/0", None, "#DIV/0!")
        sheet.write_row(7, 1, ["Dated", "U16", "A", 1])
        # as spreadsheets have it
        sheet.write_datetime(7, 0, datetime.datetime(2026, 2, 1), book.add_format({"num_format": "dd.mm.yy"}))  # noqa: DTZ001

    draft = read(workbook(("List", fill)), "list.xlsx")

    assert {name: (keys["at"], keys["scale"], keys["unit"]) for name, keys in tags_in(draft).items()} == {
        f"L{at + 1}": (f"hr:{at}", 0.1, "V") for at in range(3)
    }
    remarks = "\n".join(map(str, draft.remarks))
    assert "list.xlsx:6:1: 'Share' is skipped: found '10%'" in remarks
    assert "list.xlsx:7:1: 'Wrong' is skipped: found '#DIV/0!'" in remarks
    assert "list.xlsx:8:1: 'Dated' is skipped: found 'date 2026-02-01'" in remarks


@pytest.mark.integration
@reaches("gateway.pipeline.plan.tables.workbook._UNPACKED_MAX")
def test_oversized_workbook_is_rejected_before_parsing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subprocess, "run", None)  # the workbook reader process must not be started
    bomb = io.BytesIO()
    with zipfile.ZipFile(bomb, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("xl/workbook.xml", b"0" * 100_000_000)

    with pytest.raises(ConfigError, match="found a workbook of 100000000 bytes when unpacked"):
        read(bomb.getvalue(), "list.xlsx")


@pytest.mark.integration
def test_distant_cell_does_not_exhaust_memory() -> None:
    def fill(_: Any, sheet: Any) -> None:
        sheet.write_row(0, 0, ["Name", "Address", "Type"])
        sheet.write(1_048_575, 90, "far")

    with pytest.raises(ConfigError, match="needs too much memory or time"):
        read(workbook(("List", fill)), "list.xlsx")


@pytest.mark.parametrize("data", [b"PK\x03\x04", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1" + b"x" * 600])
def test_damaged_workbook_is_rejected(data: bytes) -> None:
    with pytest.raises(ConfigError, match=r"found (a damaged|an unreadable) workbook"):
        read(data, "list.xlsx")


def test_the_command_reads_workbooks_and_takes_the_options(tmp_path: Path) -> None:
    path = tmp_path / "list.xlsx"
    path.write_bytes(workbook(("A", rows(["Name", "Address", "Type", "Gain"], ["x", 30775, "U16", 10]))))

    done = CliRunner().invoke(
        cli, ["import", "csv", str(path), "--addresses", "from-0", "--scale", "multiply"]
    )

    assert done.exit_code == 0
    assert 'x: {at: "hr:30775", type: uint16, scale: 10}' in done.stdout
    rejected = CliRunner().invoke(cli, ["import", "telegraf", str(path), "--sheet", "A"])
    assert rejected.exit_code != 0


def test_sign_column_completes_the_type() -> None:
    tags = tags_of("Name,Address,Type,Signed\na,40001,word,yes\nb,40002,int32,no\nc,40004,float32,no\n")
    assert [keys["type"] for keys in tags.values()] == ["int16", "uint32", "float32"]
